<?php

// Symfony Messenger's Redis transport, with the worker of `messenger:consume`.

declare(strict_types=1);

use Symfony\Component\Messenger\Bridge\Redis\Transport\Connection;
use Symfony\Component\Messenger\Bridge\Redis\Transport\RedisTransport;
use Symfony\Component\Messenger\Envelope;
use Symfony\Component\Messenger\Handler\HandlersLocator;
use Symfony\Component\Messenger\MessageBus;
use Symfony\Component\Messenger\Middleware\HandleMessageMiddleware;
use Symfony\Component\Messenger\Stamp\DelayStamp;
use Symfony\Component\Messenger\Worker;

require_once 'Symfony/Component/Messenger/autoload.php';
require_once __DIR__ . '/talk.php';

final class Item
{
    public function __construct(public readonly int $number)
    {
    }
}

// The path of this DSN names the stream, not the database.
$dsn = dirname(URL) . '/messages?dbindex=' . basename(URL);
$client = new Redis();
$transport = new RedisTransport(Connection::fromDsn($dsn, ['delete_after_ack' => true], $client));

if (($argv[1] ?? null) === 'worker') {
    $handlers = new HandlersLocator([Item::class => [fn (Item $item) => done($item->number)]]);
    $bus = new MessageBus([new HandleMessageMiddleware($handlers)]);
    (new Worker(['redis' => $transport], $bus))->run(['sleep' => 50_000]);
} else {
    // Every second item passes through the set of delayed messages.
    serve($client, send: function (int $number) use ($transport): void {
        $transport->send(new Envelope(new Item($number), $number % 2 ? [] : [new DelayStamp(10)]));
    });
}
