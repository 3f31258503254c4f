//! Runs a test as a story: on one thread, with a seed, and on a clock that advances only when every task waits.
//!
//! * A message takes 1 or 2 ms, and a disk operation 1 ms. Computing takes no time, so a loop that never waits stops
//!   the clock: call `advance` in it.
//! * A seed decides the timing of messages, the order of `select!`, and what a `crash` loses. `cargo test` runs seed 0.
//!   A failure prints the command that repeats it.
//! * A story fails if it opens a real socket.
//! * Members compress values, so use `noise` to fill a volume, a log or a link. In `raft/tests`, they compress only
//!   with `Setup::may_compress`.

use std::cell::OnceCell;
use std::ops::{Range, RangeInclusive};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use futures::future::LocalBoxFuture;
use tokio::time::Instant;

use super::dice::Dice;
use super::os_clock;

/// Virtual time after which a wait fails.
pub const PATIENCE: Duration = Duration::from_secs(30);
/// Time for a few messages and flushes on sound links and disks. It is shorter than every timer of a member.
pub const MOMENT: Duration = Duration::from_millis(50);
/// Virtual time after which a story fails.
const LONGEST_STORY: Duration = Duration::from_mins(30);
/// Real time after which a story fails. A task that never waits keeps the virtual clock from advancing.
const HANG: Duration = Duration::from_mins(15);
/// Size of a story's stack, in bytes. The futures of an unoptimized build are large.
const STACK_BYTES: usize = 32 << 20;

thread_local! {
    static DICE: OnceCell<Dice> = const { OnceCell::new() };
}

/// Makes an `async fn` a test on virtual time: `#[apply(story!)]`.
#[macro_export]
macro_rules! story {
    ($(#[$attribute:meta])* async fn $name:ident() $body:block) => {
        $(#[$attribute])*
        #[test]
        fn $name() {
            $crate::run(|| Box::pin(async { $body }));
        }
    };
}

/// Parses the value of `STORY_SEEDS`: a seed, or a range such as `0..50`.
pub fn parse_seeds(text: &str) -> Option<Range<u64>> {
    let seeds = match text.split_once("..") {
        Some((first, end)) => first.parse().ok()?..end.parse().ok()?,
        None => text.parse().ok().and_then(|seed: u64| Some(seed..seed.checked_add(1)?))?,
    };
    (!seeds.is_empty()).then_some(seeds)
}

/// Returns the seeds of `STORY_SEEDS`, or seed 0.
pub fn seeds() -> Range<u64> {
    let seeds = std::env::var("STORY_SEEDS").unwrap_or_else(|_| "0".into());
    parse_seeds(&seeds).expect("STORY_SEEDS must be a seed, or a range such as 0..50")
}

/// Runs a story with each of the [`seeds`].
pub fn run(story: fn() -> LocalBoxFuture<'static, ()>) {
    for seed in seeds() {
        run_seed(seed, story);
    }
}

/// Runs a story on a new thread, because crates keep values for each thread.
pub fn run_seed<T: Send + 'static>(seed: u64, story: fn() -> LocalBoxFuture<'static, T>) -> T {
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    let (sender, result) = mpsc::channel();
    let thread = std::thread::Builder::new().name(name.clone()).stack_size(STACK_BYTES);
    thread.spawn(move || sender.send(run_here(seed, story)).is_ok()).unwrap();
    result.recv_timeout(HANG).unwrap_or_else(|error| {
        let what = if error == RecvTimeoutError::Timeout { "hangs" } else { "has failed" };
        panic!("the story {what}; repeat it with: STORY_SEEDS={seed} cargo test --lib -- --include-ignored {name}")
    })
}

fn run_here<T>(seed: u64, story: fn() -> LocalBoxFuture<'static, T>) -> T {
    let _clocks = os_clock::Simulated::begin();
    DICE.with(|dice| dice.set(Dice::new(seed))).unwrap();
    let begin = Instant::now();
    // The runtime has no driver for I/O, so it panics at a real socket.
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true);
    runtime.on_thread_unpark(move || os_clock::set(begin.elapsed().as_millis() as u64));
    // It decides the order in which `select!` polls.
    #[cfg(tokio_unstable)]
    runtime.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    let limited =
        async { tokio::time::timeout(LONGEST_STORY, story()).await.expect("the story does not end") };
    runtime.build().unwrap().block_on(limited)
}

/// Returns new random numbers, which the story's seed decides.
pub fn dice() -> Dice {
    DICE.with(|dice| Dice::new(dice.get().expect("the test needs `#[apply(story!)]`").next()))
}

/// Lets virtual time pass, while all tasks run.
pub async fn advance(time: Duration) {
    tokio::time::sleep(time).await; // Unlike `tokio::time::advance`, this fires each timer at its own time.
}

/// Advances the clock to the first millisecond in which `condition` returns a value.
pub async fn wait_for<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(Instant::now() < deadline, "not in time: {what}");
        advance(Duration::from_millis(1)).await;
    }
}

/// Asserts that the time since `begin` is within `bounds`.
#[track_caller]
pub fn assert_took(begin: Instant, bounds: RangeInclusive<Duration>) {
    let (took, (least, most)) = (begin.elapsed(), bounds.into_inner());
    assert!(least <= took && took <= most, "it took {took:?}, and not {least:?} to {most:?}");
}
