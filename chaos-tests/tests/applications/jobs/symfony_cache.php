<?php

// Symfony's cache, with the adapter that the argument names: an item is a batch of entries with a
// common tag. There is no worker.

declare(strict_types=1);

use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;
use Symfony\Component\Cache\Adapter\TagAwareAdapter;

require_once 'Symfony/Component/Cache/autoload.php';
require_once __DIR__ . '/talk.php';

$client = RedisAdapter::createConnection(URL);
$cache = match ($argv[1]) {
    'RedisTagAwareAdapter' => new RedisTagAwareAdapter($client, 'app'),
    'TagAwareAdapter' => new TagAwareAdapter(new RedisAdapter($client, 'app')),
};

$send = function (int $number) use ($cache): void {
    $entries = entries($number);
    foreach ($cache->getItems(array_keys($entries)) as $key => $item) {
        $cache->saveDeferred($item->set($entries[$key])->tag("tag.$number"));
    }
    check($cache->commit(), 'commit failed');
    check($cache->save($cache->getItem("square.$number")->set($number * $number)), 'save failed');
    done($number);
};

$result = function (int $number) use ($cache): int {
    $entries = entries($number);
    foreach ($entries as $key => $value) {
        check($cache->getItem($key)->get() === $value, "$key is missing");
    }
    check($cache->invalidateTags(["tag.$number"]), 'invalidateTags failed');
    foreach (array_keys($entries) as $key) {
        check(!$cache->getItem($key)->isHit(), "invalidateTags left $key");
    }
    return $cache->getItem("square.$number")->get();
};

$finish = function () use ($cache, $client): void {
    check($client->keys('*') !== [], 'the cache is empty');
    check($cache->clear(), 'clear failed');
    check($client->keys('*') === [], 'clear left keys');
};

serve($client, send: $send, result: $result, finish: $finish);
