use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut stop = signal(SignalKind::terminate())?;
    let node = setstone::Node::builder().start().await?;
    let routes = axum::Router::new().nest_service("/admin", node.admin_service());
    let listener = tokio::net::TcpListener::bind("0.0.0.0:8080").await?;
    tokio::spawn(axum::serve(listener, routes).into_future());
    tokio::select! {
        _ = stop.recv() => node.shutdown().await,
        error = node.failed() => return Err(error.into()),
    }
    Ok(())
}
