//! Tests of the clocks in a thread that simulates.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use setstone_simulator::os_clock::{Simulated, set};
use setstone_simulator::world::BEGIN_UNIX_MILLIS;

#[test]
fn the_clocks_of_a_thread_that_simulates_stand_still() {
    let real = SystemTime::now();
    assert!(real.duration_since(UNIX_EPOCH).is_ok_and(|since| since.as_millis() > 1_700_000_000_000));
    let simulated = Simulated::begin();
    let began = Instant::now();
    set(1_500);
    assert_eq!(began.elapsed(), Duration::from_millis(1_500));
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).map(|since| since.as_millis());
    assert_eq!(wall.ok(), Some(u128::from(BEGIN_UNIX_MILLIS) + 1_500));
    drop(simulated);
    assert!(SystemTime::now() >= real);
}
