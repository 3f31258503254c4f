use setstone::prelude::*;

async fn fail(job: &Job<String>, status: u16) -> Result<(), Error> {
    let failed = job.fail_with(format!("HTTP {status}"), |tx| async move {
        if job.is_last_attempt() {
            tx.put(format!("disabled/{}", job.value()), "");
        }
        Ok(())
    });
    failed.await
}
