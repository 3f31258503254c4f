//! A network path that can fail.

use std::cell::{Cell, RefCell};
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use setstone_playground::proxy::Proxy;

pub struct Link {
    pub address: SocketAddr,
    server: Cell<Option<SocketAddr>>,
    proxy: RefCell<Option<Proxy>>,
}

impl Link {
    pub fn new() -> Self {
        Self { address: harness::ports::free_address(), server: Cell::new(None), proxy: RefCell::new(None) }
    }

    pub fn connect(&self, server: SocketAddr) {
        self.server.set(Some(server));
        self.route(Some(server));
    }

    /// Ends all connections. For this time, new ones get no answer, or are refused.
    pub async fn fail(&self, time: Duration, is_silent: bool) {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        self.route(is_silent.then(|| silent.local_addr().unwrap()));
        super::pass(time).await;
        self.route(self.server.get());
    }

    fn route(&self, server: Option<SocketAddr>) {
        self.proxy.borrow_mut().insert(Proxy::start(self.address)).set_backends(Vec::from_iter(server));
    }
}
