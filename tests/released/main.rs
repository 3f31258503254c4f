//! Programs that follow the documentation of the release, 0.8.0, still compile and run.
//!
//! `examples/` and `manual/` are exact copies of that release's examples and Rust snippets. Change one only by a step that
//! `CHANGELOG.md` asks of users, and mark the line with `// CHANGELOG:`. A new release replaces the copies.

// The copies have a `main` that nothing calls, and the library's lints are not for its users.
#![allow(dead_code, missing_docs, clippy::pedantic, clippy::unwrap_used, clippy::disallowed_methods)]

/// Each example ends with its own test.
#[rustfmt::skip]
mod examples {
    mod election;
    mod embedded;
    mod lock;
    mod pages;
    mod queue;
    // Its log needs a subscriber.
    #[cfg(feature = "cli")]
    mod service;
    mod watch;
}

/// Compiles a snippet of the manual. With `runs`, its `main` is a test.
macro_rules! snippet {
    ($name:ident $(, $runs:ident)?) => {
        mod $name {
            include!(concat!("manual/", stringify!($name), ".rs"));
            $(
                #[test]
                fn $runs() {
                    main().unwrap();
                }
            )?
        }
    };
}

snippet!(readme, runs);
snippet!(embedding_alone, runs);
snippet!(embedding_shop, runs);
snippet!(embedding_single_task, runs);
snippet!(embedding_stored_type, runs);
snippet!(embedding_testing, runs);
snippet!(queue, runs);
snippet!(queue_reasons);

// These need other machines, a bucket or a pod.
snippet!(client_readme);
snippet!(embedding_backups);
snippet!(embedding_peers);
#[cfg(unix)]
snippet!(embedding_pod);
