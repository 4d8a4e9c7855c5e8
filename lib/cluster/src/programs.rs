//! Where to find the programs that are started.

use std::path::{Path, PathBuf};

/// Where the programs are.
#[derive(Clone, Debug)]
pub struct Programs {
    /// The directory of our own programs.
    pub dir: PathBuf,
    /// The stock server.
    pub redis_server: PathBuf,
}

impl Programs {
    /// Our programs in `dir`, the stock server from the path.
    pub fn in_dir(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            redis_server: on_path("redis-server").unwrap_or_else(|| "redis-server".into()),
        }
    }

    /// Our programs in the directory of this one, as cargo lays them out. Test programs are one
    /// directory further down.
    ///
    /// # Errors
    /// The path of this program cannot be determined.
    pub fn beside_this() -> std::io::Result<Self> {
        let exe = std::env::current_exe()?;
        let mut dir = exe.parent().unwrap_or(Path::new(".")).to_owned();
        if dir.ends_with("deps") {
            dir.pop();
        }
        Ok(Self::in_dir(dir))
    }

    /// The file of `program`.
    pub fn file(&self, program: &str) -> PathBuf {
        if program == "redis-server" {
            self.redis_server.clone()
        } else {
            self.dir.join(program)
        }
    }
}

/// The first file called `program` in a directory of `PATH`.
pub fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path)
        .map(|dir| dir.join(program))
        .find(|file| file.is_file())
}
