//! This package has no code. Its manifest explains its purpose.

use {axum as _, num_traits as _, serde as _, serde_json as _, tokio as _};
