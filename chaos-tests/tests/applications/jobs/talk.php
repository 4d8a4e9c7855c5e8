<?php

// The interface between a PHP job and the test; see driver.py.

declare(strict_types=1);

// Standard output carries the answers.
ini_set('display_errors', 'stderr');

define('URL', getenv('REDIS_URL'));
// A hash tag for the application's prefix setting, or null to leave that setting alone.
define('TAG', getenv('TAG') ?: null);

/** Records that an item reached its worker. */
function done(int $number): void
{
    file_put_contents(getenv('DONE'), "$number\n", FILE_APPEND);
}

/** Unlike `assert`, it runs whatever php.ini says. */
function check(bool $holds, string $failure): void
{
    if (!$holds) {
        throw new RuntimeException($failure);
    }
}

/**
 * The cache entries of an item: enough to be on several groups in a sharded database.
 *
 * @return array<string, string>
 */
function entries(int $number): array
{
    $keys = array_map(fn (int $part): string => "item.$number.$part", range(1, 8));
    return array_combine($keys, array_map(strrev(...), $keys));
}

/**
 * Answers the requests of the test. A request also fails if `$client` got an error reply: phpredis
 * does not throw for those that begin with ERR, and the frameworks ignore some of them.
 */
function serve(Redis $client, callable ...$calls): void
{
    while (($line = fgets(STDIN)) !== false) {
        [$name, $number] = explode(' ', trim($line));
        try {
            $client->clearLastError();
            $value = $calls[$name]((int) $number);
            check($client->getLastError() === null, "ignored: {$client->getLastError()}");
            echo "ok $value\n";
        } catch (Throwable $error) {
            fwrite(STDERR, "$error\n");
            // After a timeout in EXEC, phpredis 5.3 reconnects to database 0.
            $client->select((int) basename(URL));
            echo 'error ', strtr($error->getMessage(), "\n", ' '), "\n";
        }
    }
}
