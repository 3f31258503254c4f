//! The operating system's trusted authorities, for servers without a configured CA file.

use super::trust::Trusted;
use crate::env::inputs::shown_key_path;
use crate::error::without_quotation;
use crate::limits;

/// Returns the authorities that can be read.
///
/// # Errors
/// If there are none, or their file is too large.
pub(super) fn system() -> Result<Vec<Trusted>, String> {
    if let Some(piped) = check_named_file()? {
        return Ok(piped);
    }
    let found = rustls_native_certs::load_native_certs();
    // An operating system's list contains some that no library accepts.
    let store: Vec<_> = found.certs.into_iter().filter_map(|der| Trusted::new(der).ok()).collect();
    if store.is_empty() {
        let why: Vec<String> = found.errors.iter().map(describe).collect();
        return Err(format!("the operating system has no trusted CAs; set a CA file. {}", why.join("; "))
            .trim()
            .into());
    }
    Ok(store)
}

/// Describes an error without the content of a file, which may include a key.
fn describe(error: &rustls_native_certs::Error) -> String {
    match &error.kind {
        rustls_native_certs::ErrorKind::Io { inner, path } => format!("{}: {inner}", shown_key_path(path)),
        _ => without_quotation(&error.to_string()).to_owned(),
    }
}

/// Checks the size of the file that replaces the system's. The library reads it without a limit, and each
/// time anew. So the authorities in a pipe are read here, and returned.
#[allow(clippy::disallowed_methods)] // The library reads the real file system too.
fn check_named_file() -> Result<Option<Vec<Trusted>>, String> {
    let limit = limits::TLS_FILE_BYTES;
    let Some(path) = std::env::var_os("SSL_CERT_FILE") else { return Ok(None) };
    match std::fs::metadata(&path) {
        #[cfg(unix)]
        Ok(file) if std::os::unix::fs::FileTypeExt::is_fifo(&file.file_type()) => {
            let content =
                crate::env::inputs::read_input(path.as_ref(), limit).map_err(|error| error.to_string());
            let found = content.and_then(|content| super::pem::authorities(&content));
            found.map(Some).map_err(|why| format!("SSL_CERT_FILE: {why}"))
        }
        Ok(file) if file.len() > limit => {
            Err(format!("SSL_CERT_FILE names a file of {} bytes; the limit is {limit}", file.len()))
        }
        _ => Ok(None),
    }
}
