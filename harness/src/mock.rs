//! Servers that a test scripts.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread::JoinHandle;

/// A server on a loopback port, which stops when this value is dropped.
pub struct Server {
    /// Address of the port.
    pub address: SocketAddr,
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Starts a thread that passes each connection to `serve`, one after another.
    pub fn start(serve: impl FnMut(TcpStream) + Send + 'static) -> Self {
        let (listener, (stop, stopped)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
        let address = listener.local_addr().unwrap();
        let thread = std::thread::spawn(move || {
            listener.incoming().take_while(|_| stopped.try_recv().is_err()).flatten().for_each(serve);
        });
        Self { address, stop, thread: Some(thread) }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        // Wakes the thread up.
        let _ = TcpStream::connect(self.address);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Reads the head of an HTTP/1 request.
pub fn read_request(stream: &mut impl Read) -> io::Result<String> {
    let (mut head, mut byte) = (String::new(), [0]);
    while !head.ends_with("\r\n\r\n") {
        stream.read_exact(&mut byte)?;
        head.push(byte[0].into());
    }
    Ok(head)
}

/// Writes the head of the last answer on a connection. The caller writes the body of `length` bytes, or a part of it.
pub fn write_head(stream: &mut impl Write, status: &str, headers: &[&str], length: usize) -> io::Result<()> {
    let headers = [headers, &["connection: close"]].concat().join("\r\n");
    write!(stream, "HTTP/1.1 {status}\r\n{headers}\r\ncontent-length: {length}\r\n\r\n")
}
