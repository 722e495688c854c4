import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScriptOutputType;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import org.springframework.data.redis.connection.RedisSentinelConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.data.redis.core.script.RedisScript;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.util.Delay;

/** Clients of `primary`. Each writes again and again, and prints its name and the port of the node that took the write. */
class Clients {
    static final String WRITE = "redis.call('INCR', 'shop/count') return redis.call('INFO', 'server')";
    static final Pattern PORT = Pattern.compile("tcp_port:(\\d+)");

    public static void main(String[] arguments) {
        String token = System.getenv("TOKEN");
        // SETTINGS

        var commands = lettuce.connect().sync();
        keepWriting("Lettuce", () -> commands.eval(WRITE, ScriptOutputType.VALUE));
        keepWriting("Jedis", () -> (String) jedis.eval(WRITE));
        lettuce.connectPubSub().sync().subscribe("shop/news");

        var sentinels = new RedisSentinelConfiguration().master("primary");
        uri.build().getSentinels().forEach(node -> sentinels.sentinel(node.getHost(), node.getPort()));
        sentinels.setPassword(token);
        sentinels.setSentinelPassword(token);
        var spring = LettuceClientConfiguration.builder().commandTimeout(Duration.ofSeconds(7));
        keepWriting("Spring", writer(new LettuceConnectionFactory(sentinels, spring.build())));
        if (List.of(arguments).contains("readFrom")) {
            spring.readFrom(ReadFrom.REPLICA_PREFERRED);
            keepWriting("readFrom", writer(new LettuceConnectionFactory(sentinels, spring.build())));
        }
    }

    static Supplier<String> writer(LettuceConnectionFactory factory) {
        factory.start();
        var template = new StringRedisTemplate(factory);
        return () -> template.execute(RedisScript.of(WRITE, String.class), List.of());
    }

    static void keepWriting(String name, Supplier<String> write) {
        new Thread(() -> {
            for (int round = 0; round < 100_000; round++) {
                try {
                    System.out.println(name + " " + PORT.matcher(write.get()).results().findFirst().get().group(1));
                } catch (RuntimeException error) {
                    System.err.println(name + " " + error);
                }
                LockSupport.parkNanos(50_000_000);
            }
        }).start();
    }
}
