//! The targets of the log. `tracing` takes them from `module_path!`, but users' filters name the paths that modules had
//! when they were released, such as `setstone::api::slow`. So `core` and `cli::server` replace that macro with `here!`.

/// The folders that targets omit, each with its parent's target. A parent comes before its children.
const OMITTED: &[(&str, &str)] = &[
    ("setstone::", "core::"),
    ("setstone::api::", "cluster_services::"),
    ("setstone::api::", "telemetry::"),
    ("setstone::api::", "web::"),
    ("setstone::cli::", "server::"),
    ("setstone::membership::", "peers::"),
    ("setstone::membership::", "startup::"),
    ("setstone::membership::", "tasks::"),
];

/// Expands to the target of the calling module.
macro_rules! here {
    () => {
        const {
            const PATH: &str = std::module_path!();
            const TARGET: &$crate::core::log_target::Target<{ PATH.len() }> =
                &$crate::core::log_target::Target::of(PATH);
            TARGET.as_str()
        }
    };
}
pub(crate) use here;

/// A target of at most `CAPACITY` bytes, which the compiler computes.
pub(crate) struct Target<const CAPACITY: usize> {
    bytes: [u8; CAPACITY],
    length: usize,
}

impl<const CAPACITY: usize> Target<CAPACITY> {
    /// Returns the target of the module with this path.
    pub(crate) const fn of(path: &str) -> Self {
        let mut target = Self { bytes: [0; CAPACITY], length: 0 };
        target.push(path.as_bytes());
        let mut omitted = OMITTED;
        while let [(parent, folder), others @ ..] = omitted {
            let bytes = target.bytes;
            if let Some(below) = strip_prefix(bytes.split_at(target.length).0, parent.as_bytes())
                && let Some(rest) = strip_prefix(below, folder.as_bytes())
            {
                target.length = parent.len();
                target.push(rest);
            }
            omitted = others;
        }
        target
    }

    const fn push(&mut self, text: &[u8]) {
        self.bytes.split_at_mut(self.length).1.split_at_mut(text.len()).0.copy_from_slice(text);
        self.length += text.len();
    }

    pub(crate) const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.length).0) {
            Ok(target) => target,
            Err(_) => "setstone",
        }
    }
}

/// The standard library's function of this name is not `const`.
const fn strip_prefix<'a>(text: &'a [u8], prefix: &[u8]) -> Option<&'a [u8]> {
    match (text, prefix) {
        (_, []) => Some(text),
        ([first, text @ ..], [wanted, prefix @ ..]) if *first == *wanted => strip_prefix(text, prefix),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::Target;

    /// Returns the targets of the files in `folder` that write to the log.
    fn targets(folder: &Path, module: &str) -> Vec<String> {
        let mut found = Vec::new();
        for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            let module = format!("{module}::{}", path.file_stem().unwrap().display());
            if path.is_dir() {
                found.extend(targets(&path, &module));
            } else if std::fs::read_to_string(&path).is_ok_and(|source| source.contains("tracing::")) {
                found.push(Target::<200>::of(module.trim_end_matches("::mod")).as_str().to_owned());
            }
        }
        found
    }

    #[test]
    fn files_keep_their_released_targets() {
        let found = targets(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), "setstone");
        for (part, modules) in [
            ("api", "auth gateway log_level methods queue slow"),
            ("cli", "serve"),
            ("membership", "locate operator publish reconcile size start_state starter"),
            ("raft", "peers::connections"),
        ] {
            for target in modules.split(' ').map(|module| format!("setstone::{part}::{module}")) {
                assert!(found.contains(&target), "no file logs as {target}: add its folder to OMITTED");
            }
        }
    }
}
