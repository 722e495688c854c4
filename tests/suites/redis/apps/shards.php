<?php
// phpredis as a client of shards. test_shards.py describes the input and the output.

function expect($found, $expected) {
    if ($found !== $expected) {
        throw new Exception(json_encode($found) . ' is not ' . json_encode($expected));
    }
}

$name = $argv[1];
$client = new RedisCluster(null, ['tls://127.0.0.1:7001'], 0, 0, false, getenv('TOKEN'), ['cafile' => getenv('CA_FILE')]);

// RedisCluster has no pipelines. It splits MSET and MGET by slot.
$keys = array_map(fn ($number) => "$name:$number", range(0, 29));
expect($client->mset(array_combine($keys, $keys)), true);
expect(array_map(fn ($key) => $client->get($key), $keys), $keys);
expect($client->mget($keys), $keys);

foreach (['{a}', '{b}', '{c}'] as $tag) {
    [$first, $second, $stream] = ["$tag$name:first", "$tag$name:second", "$tag$name:stream"];
    expect($client->multi()->incr($first)->incrBy($second, 2)->exec(), [1, 2]);
    expect($client->eval("return redis.call('MGET', KEYS[1], KEYS[2])", [$first, $second], 2), ['1', '2']);
    expect($client->xGroup('CREATE', $stream, 'workers', '$', true), true);
    expect($client->xInfo('GROUPS', $stream)[0]['name'], 'workers');
}

echo "ready\n";
while ($line = fgets(STDIN)) {
    try {
        echo @$client->eval(getenv('WRITE'), [trim($line)], 1), "\n";
    } catch (RedisClusterException | RedisException $error) {
        echo json_encode($error->getMessage()), "\n";
    }
}
