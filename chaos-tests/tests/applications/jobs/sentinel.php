<?php

// phpredis or Predis in Sentinel mode.

declare(strict_types=1);

require __DIR__ . '/talk.php';
require 'Predis/autoload.php';

/** phpredis leaves it to the application to ask the sentinels. */
function phpredis(array $sentinels): Redis
{
    foreach ($sentinels as $sentinel) {
        [$host, $port] = explode(':', $sentinel);
        try {
            $master = (new RedisSentinel($host, (int) $port, 1, null, 0, 1))->getMasterAddrByName('mymaster');
        } catch (RedisException) {
            continue;
        }
        $client = new Redis();
        $client->connect($master[0], (int) $master[1], 1, null, 0, 15);
        $client->select((int) basename(URL));
        return $client;
    }
    throw new RuntimeException('no sentinel answers');
}

function predis(array $sentinels): Predis\Client
{
    $parameters = ['database' => (int) basename(URL), 'read_write_timeout' => 15];
    $options = ['replication' => 'sentinel', 'service' => 'mymaster', 'parameters' => $parameters];
    return new Predis\Client(array_map(fn (string $it): string => "tcp://$it?timeout=1", $sentinels), $options);
}

$client = null;
while (($line = fgets(STDIN)) !== false) {
    [$name, $number] = explode(' ', trim($line));
    try {
        $client ??= $argv[1](explode(' ', getenv('SENTINELS')));
        if ($name === 'send') {
            check((bool) $client->set("item:$number", $number ** 2), 'the write has failed');
            done((int) $number);
        }
        echo 'ok ', $name === 'result' ? $client->get("item:$number") : '', "\n";
    } catch (Throwable $error) {
        fwrite(STDERR, "$error\n");
        $client = $client instanceof Redis ? null : $client;
        echo 'error ', strtr($error->getMessage(), "\n", ' '), "\n";
    }
}
