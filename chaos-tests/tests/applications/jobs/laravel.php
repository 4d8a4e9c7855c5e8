<?php

// A Laravel application with only the services that the jobs use.

declare(strict_types=1);

use Illuminate\Bus\BusServiceProvider;
use Illuminate\Cache\CacheServiceProvider;
use Illuminate\Config\Repository;
use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Foundation\Application;
use Illuminate\Foundation\Exceptions\Handler;
use Illuminate\Queue\QueueServiceProvider;
use Illuminate\Redis\RedisServiceProvider;
use Illuminate\Support\Facades\Facade;

require_once 'Illuminate/autoload.php';
require_once __DIR__ . '/talk.php';

$app = new Application(__DIR__);
$app->instance('config', new Repository([
    'database' => [
        'redis' => ['client' => 'phpredis', 'default' => ['url' => URL, 'read_timeout' => 15]],
    ],
    'cache' => [
        'default' => 'redis',
        'prefix' => TAG ?? 'laravel_cache',
        'stores' => ['redis' => ['driver' => 'redis']],
    ],
    'queue' => [
        'default' => 'redis',
        'connections' => [
            'redis' => ['driver' => 'redis', 'queue' => TAG ?? 'default', 'block_for' => 1],
        ],
    ],
    'logging' => ['default' => 'stderr', 'channels' => ['stderr' => ['driver' => 'errorlog']]],
]));
$app->singleton(ExceptionHandler::class, Handler::class);
$app->register(RedisServiceProvider::class);
$app->register(CacheServiceProvider::class);
$app->register(BusServiceProvider::class);
$app->register(QueueServiceProvider::class);
Facade::setFacadeApplication($app);
