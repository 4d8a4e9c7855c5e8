<?php

// Laravel's cache: an item is a batch of entries, written under a lock. There is no worker.

declare(strict_types=1);

use Illuminate\Support\Facades\Cache;

require_once __DIR__ . '/laravel.php';

const TTL_SECONDS = 3600;

function send(int $number): void
{
    $lock = Cache::lock("lock.$number", TTL_SECONDS);
    check($lock->get(), 'a free lock was refused');
    check(!Cache::lock("lock.$number", TTL_SECONDS)->get(), 'a lock was granted twice');
    Cache::putMany(entries($number), TTL_SECONDS);
    Cache::tags("tag.$number")->put('tagged', 'value', TTL_SECONDS);
    Cache::add("square.$number", 0, TTL_SECONDS);
    Cache::increment("square.$number", $number * $number);
    check($lock->release(), 'a lock was lost');
    done($number);
}

function result(int $number): int
{
    $wanted = entries($number);
    check(Cache::many(array_keys($wanted)) === $wanted, 'putMany lost entries');
    $tagged = Cache::tags("tag.$number");
    $key = $tagged->taggedItemKey('tagged');
    check(Cache::get($key) === 'value', 'the tagged entry is missing');
    $tagged->flush();
    check(Cache::missing($key), 'flushing a tag left its entry');
    return (int) Cache::get("square.$number");
}

function finish(): void
{
    check(app('redis')->keys('*') !== [], 'the cache is empty');
    Cache::flush();
    check(app('redis')->keys('*') === [], 'flush left keys');
}

serve(app('redis')->client(), send: send(...), result: result(...), finish: finish(...));
