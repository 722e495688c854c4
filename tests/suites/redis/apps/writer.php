<?php
// Adds numbers to the set KEY, and prints each acknowledged number with the time in seconds.
require 'Predis/autoload.php';

// SETTINGS

for ($number = 0; $number < 100_000; $number++) {
    try {
        $client->sadd(getenv('KEY'), [$number]);
        printf("%d %.3f\n", $number, hrtime(true) / 1e9);
    } catch (Predis\PredisException $error) {
        fwrite(STDERR, $error->getMessage() . "\n");
    }
    usleep(50_000);
}
