<?php
// Laravel's queue. Sends a job for each argument; without arguments, it runs jobs until SIGTERM.
error_reporting(E_ALL & ~E_DEPRECATED);
require 'Illuminate/autoload.php';

class Record
{
    function fire($job, $name)
    {
        file_put_contents('runs', "$name\n", FILE_APPEND);
        $job->delete();
    }
}

$app = new Illuminate\Container\Container;
$redis = new Illuminate\Redis\RedisManager($app, 'phpredis', ['default' => ['url' => getenv('REDIS_URL')]]);
$queue = new Illuminate\Queue\RedisQueue($redis, blockFor: 1);
$queue->setContainer($app);

foreach (array_slice($argv, 1) as $name) {
    $queue->push('Record', $name);
}
$works = $argc == 1;
pcntl_signal(SIGTERM, function () use (&$works) { $works = false; });
while ($works) {
    $queue->pop()?->fire();
    pcntl_signal_dispatch();
}
