<?php

// Symfony's locks: an item is a lock that is held until its result is read. There is no worker.

declare(strict_types=1);

use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\Store\RedisStore;

require_once 'Symfony/Component/Cache/autoload.php';
require_once 'Symfony/Component/Lock/autoload.php';
require_once __DIR__ . '/talk.php';

$client = RedisAdapter::createConnection(URL);
$factory = new LockFactory(new RedisStore($client));
$held = new ArrayObject();

$send = function (int $number) use ($factory, $held): void {
    $held[$number] = $factory->createLock("lock.$number", ttl: 3600);
    check($held[$number]->acquire(), 'a free lock was refused');
    done($number);
};

$result = function (int $number) use ($factory, $held): int {
    $other = $factory->createLock("lock.$number");
    check(!$other->acquire(), 'a lock was granted twice');
    $held[$number]->refresh();
    $held[$number]->release();
    check($other->acquire(), 'a released lock was refused');
    $other->release();
    return $number * $number;
};

serve($client, send: $send, result: $result);
