//! Makes one call of the queue `q`, whose jobs are numbers, and prints the result. `queue-worker` builds it with the
//! client of the last release.
//!
//! Usage: queue-worker ENDPOINT COMMAND [ARGUMENT]

use std::time::Duration;

use setstone_client::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [endpoint, command, argument] = [1, 2, 3].map(|at| std::env::args().nth(at).unwrap_or_default());
    let store = Remote::new(&endpoint, &Options::default())?;
    let queue = Queue::<u32>::new(store, "q", Duration::from_secs(600)).with_max_attempts(2);
    match &*command {
        "push" => println!("{}", queue.push(&argument.parse()?).await?),
        "retry" => println!("{}", queue.retry_failed(&argument).await?),
        "remove" => println!("{}", queue.remove(&argument).await?),
        "clear" => println!("{}", queue.clear().await?),
        "failed" => {
            for job in queue.failed(None, 100).await? {
                println!("{} {}", job.value?, job.attempts);
            }
        }
        "complete" | "fail" | "set-aside" | "die" => {
            let Some(job) = queue.try_claim().await? else { return Ok(()) };
            println!("{} {}", job.value(), job.attempts());
            match &*command {
                "complete" => job.complete(|_| async { Ok(()) }).await?,
                "fail" => job.fail().await?,
                "set-aside" => job.set_aside().await?,
                _ => std::process::exit(0),
            }
        }
        _ => return Err(format!("no command {command:?}").into()),
    }
    Ok(())
}
