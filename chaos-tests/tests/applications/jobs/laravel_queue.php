<?php

// Laravel's Redis queue, with the worker of `artisan queue:work`.

declare(strict_types=1);

use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Queue\WorkerOptions;
use Illuminate\Support\Facades\Queue;

require_once __DIR__ . '/laravel.php';

final class Item implements ShouldQueue
{
    public function __construct(private int $number)
    {
    }

    public function handle(): void
    {
        done($this->number);
    }
}

/** Every second item passes through the set of delayed jobs. */
function send(int $number): void
{
    $number % 2 ? Queue::push(new Item($number)) : Queue::later(0, new Item($number));
}

if (($argv[1] ?? null) === 'worker') {
    $queue = config('queue.connections.redis.queue');
    exit(app('queue.worker')->daemon('redis', $queue, new WorkerOptions(sleep: 0)));
}
serve(app('redis')->client(), send: send(...));
