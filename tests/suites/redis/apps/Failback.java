import io.lettuce.core.RedisException;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.failover.MultiDbClient;
import io.lettuce.core.failover.api.DatabaseConfig;
import io.lettuce.core.failover.api.MultiDbOptions;
import io.lettuce.core.failover.api.RawConnectionFactory;
import io.lettuce.core.failover.health.HealthCheckStrategy;
import io.lettuce.core.failover.health.HealthStatus;
import io.lettuce.core.failover.health.PingStrategy;
import java.time.Duration;
import java.util.ArrayList;

/** Runs the script WRITE with one number after another, and prints each reply. It prefers the first of the ports. */
class Failback {
    public static void main(String[] ports) throws InterruptedException {
        var databases = new ArrayList<DatabaseConfig>();
        for (String port : ports) {
            var uri = RedisURI.create("redis://:" + System.getenv("TOKEN") + "@127.0.0.1:" + port + "?timeout=7s");
            float weight = 1f / (1 + databases.size());
            databases.add(DatabaseConfig.builder(uri).weight(weight).healthCheckStrategySupplier(Failback::roleCheck).build());
        }
        var options = MultiDbOptions.builder().gracePeriod(Duration.ofSeconds(2)).failbackCheckInterval(Duration.ofSeconds(1));
        var commands = MultiDbClient.create(databases, options.build()).connect().sync();
        for (int number = 0; number < 100_000; number++) {
            try {
                String reply = commands.eval(System.getenv("WRITE"), ScriptOutputType.VALUE, new String[0], "" + number);
                System.out.println(reply);
            } catch (RedisException error) {
                System.err.println(error);
            }
            Thread.sleep(50);
        }
    }

    static HealthCheckStrategy roleCheck(RedisURI uri, RawConnectionFactory connections) {
        return new PingStrategy(connections) {
            @Override
            public HealthStatus doHealthCheck(RedisURI node) {
                try (var connection = connections.create(node)) {
                    boolean serves = connection.sync().info("replication").contains("role:master");
                    return serves ? HealthStatus.HEALTHY : HealthStatus.UNHEALTHY;
                }
            }
        };
    }
}
