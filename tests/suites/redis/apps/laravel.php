<?php
// A Laravel site with log-ins. Its settings are its .env.
error_reporting(E_ALL & ~E_DEPRECATED);
require 'Illuminate/autoload.php';

use Illuminate\Http\Request;

$_ENV = parse_ini_file('settings', scanner_mode: INI_SCANNER_RAW);
$app = new Illuminate\Foundation\Application(__DIR__);
$app->instance('config', new Illuminate\Config\Repository([
    'database' => ['redis' => ['client' => 'phpredis', 'sessions' => ['url' => env('SESSIONS_URL')]]],
    'cache' => ['stores' => ['redis' => ['driver' => 'redis']]],
    'session' => [
        'driver' => env('SESSION_DRIVER'),
        'connection' => env('SESSION_CONNECTION'),
        'lifetime' => 120,
        'expire_on_close' => false,
        'lottery' => [2, 100],
        'cookie' => 'laravel_session',
        'path' => '/',
        'domain' => null,
    ],
]));
$app->register(Illuminate\Redis\RedisServiceProvider::class);
$app->register(Illuminate\Cache\CacheServiceProvider::class);
$app->register(Illuminate\Session\SessionServiceProvider::class);

$app['router']->get('/{name}', function (Request $request, string $name) {
    $session = $request->session();
    match ($name) {
        'login' => $session->put('user', $request->query('user')),
        'logout' => $session->invalidate(),
        'page' => $session->increment('views'),
    };
    return $session->get('user', 'nobody');
})->middleware(Illuminate\Session\Middleware\StartSession::class);
$app['router']->dispatch($app->instance('request', Request::capture()))->send();
