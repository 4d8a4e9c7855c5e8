//! The packages of `--packages`, and the scripts that install them.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use codis_core::release::Release;

use crate::apply::cluster::{Host, Role};
use crate::setup::join::JOINED;
use crate::setup::secrets::digest;
use crate::setup::warn;

/// Where a host keeps the uploads of one run. `/tmp` may forbid programs, or be in memory.
pub(crate) const UPLOADS: &str = "/var/lib/codis-deploy";
/// Held during an installation.
pub(crate) const LOCK: &str = "/run/codis-deploy.lock";
/// The digest of the packages, and of the versions that they have installed.
const MARKER: &str = "/etc/codis/packages.installed";
const VERSIONS: &str = "{ dpkg-query -W -f='${db:Status-Abbrev} ${Package} ${Version},' 'codis-*' \
                        || rpm -qa 'codis-*' | sort; } 2>/dev/null | cksum | cut -d ' ' -f 1";
/// An installation needs the upload, the new files, and the old ones of running processes.
const ROOM_FACTOR: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    Deb,
    Rpm,
}

/// The files for one family.
pub(crate) struct Packages {
    pub family: Family,
    pub archive: Vec<u8>,
    pub digest: String,
}

/// What a host has before any change.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Facts {
    pub family: Option<Family>,
    /// The digest of the packages that `deploy` has installed, unless they have changed since.
    pub installed: Option<String>,
    pub has_packages: bool,
    pub free_bytes: u64,
}

/// Reads the version in a name such as `codis-proxy_0.5.0_amd64.deb`.
fn is_too_old(name: &str) -> bool {
    let version = name.trim_start_matches(|it: char| !it.is_ascii_digit());
    name.starts_with("codis-") && Release::of(version) == Release::TooOld
}

impl Facts {
    pub(crate) fn script() -> String {
        format!(
            "command -v dpkg >/dev/null && echo deb || \
             {{ command -v rpm >/dev/null && echo rpm; }}; \
             read -r digest versions 2>/dev/null <{MARKER} && \
             [ \"$versions\" = \"$({VERSIONS})\" ] && echo installed \"$digest\"; \
             command -v codis-admin >/dev/null && echo packages; \
             df -Pk /var/lib /usr | awk 'NR > 1 {{ print \"free\", $4 }}'"
        )
    }

    pub(super) fn parse(text: &str) -> Self {
        let has = |word: &str| text.lines().any(|it| it == word);
        let values = |key: &'static str| text.lines().filter_map(move |it| it.strip_prefix(key));
        let free = values("free ")
            .filter_map(|it| it.parse::<u64>().ok())
            .min();
        Self {
            family: [("deb", Family::Deb), ("rpm", Family::Rpm)]
                .into_iter()
                .find(|it| has(it.0))
                .map(|it| it.1),
            installed: values("installed ").next().map(str::to_owned),
            has_packages: has("packages"),
            free_bytes: free.map_or(u64::MAX, |it| it.saturating_mul(1024)),
        }
    }
}

impl Packages {
    /// Returns those of each family that the folder has.
    pub(super) fn read(folder: &Path) -> anyhow::Result<Vec<Self>> {
        let shown = folder.display();
        let entries = fs::read_dir(folder).with_context(|| format!("cannot read {shown}"))?;
        let mut paths = Vec::from_iter(entries.flatten().map(|it| it.path()));
        paths.sort();
        let mut all = Vec::new();
        for (family, ending) in [(Family::Deb, "deb"), (Family::Rpm, "rpm")] {
            let (mut archive, mut names) = (tar::Builder::new(Vec::new()), Vec::new());
            for path in paths
                .iter()
                .filter(|it| it.extension().is_some_and(|it| it == ending))
            {
                let bytes =
                    fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
                let mut header = tar::Header::new_gnu();
                header.set_size(bytes.len() as u64);
                header.set_mode(0o644);
                // No name of a file reaches a shell or a package manager.
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                let mark = if name.starts_with("etcd") {
                    "-etcd"
                } else {
                    ""
                };
                let place = format!("{}{mark}.{ending}", names.len());
                archive.append_data(&mut header, place, &*bytes)?;
                names.push(name);
            }
            let admins = names
                .iter()
                .filter(|it| it.starts_with("codis-admin"))
                .count();
            ensure!(
                admins <= 1,
                "{shown} has several versions of codis-admin: keep one set"
            );
            if let Some(name) = names.iter().find(|it| is_too_old(it)) {
                bail!("{shown} has {name}, but a running cluster goes back only to 0.6.0");
            }
            if names.iter().any(|it| it.starts_with("etcd")) {
                warn("only new hosts get etcd, because its package would restart a running member");
            }
            let archive = archive.into_inner()?;
            all.extend((!names.is_empty()).then(|| Self {
                family,
                digest: digest(&archive),
                archive,
            }));
        }
        ensure!(
            !all.is_empty(),
            "{shown} has no .deb or .rpm file: `make packages` builds them"
        );
        Ok(all)
    }

    pub(crate) const fn room(&self) -> u64 {
        self.archive.len() as u64 * ROOM_FACTOR
    }

    /// Returns the script that installs the archive of its standard input. The package manager
    /// writes to a file, so a lost connection does not interrupt it, and the next run waits for it.
    pub(crate) fn script(&self, host: &Host) -> String {
        let install = match self.family {
            Family::Rpm => "rpm -U --oldpackage --replacepkgs ./*.rpm".to_owned(),
            Family::Deb => format!(
                "export DEBIAN_FRONTEND=noninteractive; more=; for it in logrotate {}; do \
                 dpkg -s $it >/dev/null 2>&1 || more=\"$more $it\"; done; \
                 dpkg --force-confold --configure -a; \
                 [ -z \"$more\" ] && dpkg -s codis-proxy >/dev/null 2>&1 || apt-get update; \
                 apt-get install -y --reinstall --allow-downgrades --no-remove \
                 -o DPkg::Lock::Timeout=120 -o Dpkg::Options::=--force-confold ./*.deb $more",
                if host.has(Role::Etcd) {
                    "etcd-server"
                } else {
                    ""
                }
            ),
        };
        format!(
            "trap '' HUP INT; exec 9>{LOCK} && flock 9 && rm -rf {UPLOADS}/packages && \
             mkdir -p {UPLOADS}/packages && cd {UPLOADS}/packages && tar -xmf - || exit; \
             [ ! -e {JOINED} ] || rm -f ./*-etcd.*; rm -f {MARKER}; \
             if ({install}) </dev/null >log 2>&1 9>&-; then sync; \
             echo {} \"$({VERSIONS})\" >{MARKER}; code=0; else tail -n 12 log >&2; code=1; fi; \
             cd /; rm -rf {UPLOADS}/packages; exit $code",
            self.digest
        )
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn other_lines_change_no_fact(noise in "([A-Z#][ -~]{0,20}\n){0,4}", free: [u64; 2]) {
            let [a, b] = free;
            let text = format!("{noise}rpm\ninstalled x\nfree {a}\n{noise}free {b}\n");
            let expected = Facts {
                family: Some(Family::Rpm),
                installed: Some("x".to_owned()),
                free_bytes: a.min(b).saturating_mul(1024),
                ..Facts::default()
            };
            prop_assert_eq!(Facts::parse(&text), expected);
        }
    }

    #[test]
    fn a_folder_needs_one_set_of_packages() {
        let folder = tempfile::tempdir().unwrap();
        let add = |name: &str| {
            fs::write(folder.path().join(name), name).unwrap();
            Packages::read(folder.path())
                .map_or_else(|it| it.to_string(), |it| it.len().to_string())
        };
        assert!(add("codis.tar.gz").contains("has no .deb or .rpm file"));
        assert_eq!(
            [add("codis-admin_1.deb"), add("codis-admin-1.rpm")],
            ["1", "2"]
        );
        assert!(add("codis-admin_2.deb").contains("several versions"));
    }
}
