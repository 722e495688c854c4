<?php
// A site with log-ins. Its settings are its php.ini.

session_start();
match (parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH)) {
    '/login' => $_SESSION = ['user' => $_GET['user'], 'roles' => ['buyer', 'seller']],
    '/logout' => session_destroy(),
    '/page' => $_SESSION['views'] = ($_SESSION['views'] ?? 0) + 1,
    '/user' => null,
};
print($_SESSION['user'] ?? 'nobody');
