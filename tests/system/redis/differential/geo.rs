//! The geo commands, at places all over the grid.

use causeway_testkit::Random;
use causeway_testkit::redis::Generator;

use super::{Servers, compare};

/// The keys are 1 to 4. `_p` stands for a point, `_m` for a member, `_l` for a length, `_u` for a unit, and `_o` for an option.
const FORMS: &str = "
    geoadd 1 _p _m [_p+_m], geoadd 1 [nx|xx|ch] _p _m, geoadd 1|3 _p _m [x], geopos|geohash 1|2|3|4 [_m], zrange 1 0 -1 withscores,
    geodist 1|3|4 _m _m [_u], georadius|georadius_ro 1|1|1|3|4 _p _l _u [_o], georadiusbymember|georadiusbymember_ro 1|1|1|3|4 _m _l _u [_o],
    geosearch 1|1|1|3|4 fromlonlat+_p|frommember+_m byradius+_l+_u|bybox+_l+_l+_u [_o], geosearch 1 byradius+_l+km|frommember+_m [frommember+_m|bybox+_l+_l+km|_o],
    geosearchstore 2 1|1|4 fromlonlat+_p|frommember+_m byradius+_l+_u|bybox+_l+_l+_u [asc|count+3|storedist|withdist], zrange 2 0 -1,
    georadiusbymember 1|1|4 _m _l _u store|storedist 2 [desc|count+2|withhash], georadius 1 _p _l _u store 2";
const LENGTHS: [&str; 12] = ["0", "0.5", "30", "200", "200", "1500", "1500", "9000", "9000", "50000", "-1", "x"];
const UNITS: [&str; 8] = ["km", "km", "km", "KM", "mi", "m", "ft", "yd"];
const OPTIONS: [&str; 10] =
    ["asc", "desc", "withdist", "withcoord", "withhash", "count 3", "count 2 any", "count 0", "any", "storedist"];

/// Many points are near a pole or the date line, and a few are off the grid.
fn point(random: &mut Random) -> String {
    let mut degrees = |max: i64, hubs: [i64; 4]| {
        let hub =
            if random.percent(50) { *random.pick(&hubs).unwrap() } else { random.below(2 * max as u64) as i64 - max };
        hub as f64 + (random.below(2_000_000) as f64 / 1e6 - 1.0) * *random.pick(&[1.0, 1.0, 0.001]).unwrap()
    };
    format!("{} {}", degrees(180, [-179, 0, 13, 179]), degrees(86, [-84, 0, 52, 70]))
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn places_distances_and_searches_are_those_of_redis() {
    let servers = Servers::start().await;
    let mut clients = servers.clients();
    let mut generator = Generator::new(Random::seed("geo forms"));
    let mut random = Random::new(Random::seed("geo"));
    for round in 0..1_000 {
        let mut fill = |word: &str| match word {
            "_p" => point(&mut random),
            "_m" => format!("m{}", random.below(150)),
            "_l" => (*random.pick(&LENGTHS).unwrap()).to_owned(),
            "_u" => (*random.pick(&UNITS).unwrap()).to_owned(),
            "_o" => (*random.pick(&OPTIONS).unwrap()).to_owned(),
            _ => word.to_owned(),
        };
        let mut commands = vec![format!("hello {}", 2 + round % 2), "set 3 text".to_owned()];
        for _ in 0..20 {
            let form = generator.one_of(FORMS).to_lowercase();
            commands.push(Vec::from_iter(form.split(' ').map(&mut fill)).join(" "));
        }
        compare(&mut clients, &commands, false).unwrap();
    }
}
