//! `--check-config`: reads the configuration as a start does, without the state and the ports.

use std::net::IpAddr;
use std::process::ExitCode;

use super::{Error, enter_dir, fail, files, overruled_password, print, users};
use crate::args::Arguments;
use crate::conf::load::Checked;
use crate::conf::{Config, Server};
use codis_runtime::tls::Tls;

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    if arguments.file.is_none() && !arguments.stdin && arguments.state_dir.is_none() {
        let text = "--check-config needs a config file; try --help";
        return fail(&Error::Usage(text.into()));
    }
    let Checked {
        config,
        problems,
        overridden,
    } = files::operator(arguments).check();
    let mut errors = Vec::new();
    if !problems.0.is_empty() {
        errors.push(Error::Configuration(problems));
    }
    let texts = overridden.into_iter().chain(unusable(&config));
    errors.extend(texts.map(Error::Usage));
    let server = &config.server;
    let dirs = server.dir.as_ref().zip(arguments.state_dir.as_ref());
    // A start creates the state directory before it enters `dir`.
    let is_state_dir = dirs.is_some_and(|(dir, state)| state.starts_with(dir));
    errors.extend(enter_dir(server).err().filter(|_| !is_state_dir));
    errors.extend(check_users(server).err());
    errors.extend(check_certificates(server).err());
    if errors.is_empty() {
        return print("the configuration is valid\n");
    }
    for error in &errors {
        fail(error);
    }
    ExitCode::FAILURE
}

/// Describes the values that are well-formed, but would be refused or ignored later.
fn unusable(config: &Config) -> Vec<String> {
    let (server, globals) = (&config.server, &config.globals);
    let mut hosts = server.bind.iter().map(|it| it.host.as_str());
    let is_address = |host: &str| host.parse::<IpAddr>().is_ok();
    let cases = [
        (
            !hosts.all(|it| matches!(it, "*" | "::*") || is_address(it)),
            "`bind` takes only IP addresses, `*` and `::*`",
        ),
        (
            !server.bind_source.as_deref().is_none_or(is_address),
            "`bind-source-addr` has no effect unless it is an IP address",
        ),
        (
            globals.sentinel_user.is_some() && globals.sentinel_pass.is_none(),
            "`sentinel sentinel-user` has no effect without `sentinel sentinel-pass`",
        ),
    ];
    let found = cases.into_iter().filter(|(applies, _)| *applies);
    found.map(|(_, text)| text.to_owned()).collect()
}

fn check_users(server: &Server) -> Result<(), Error> {
    overruled_password(server, &users(server)?).map_or(Ok(()), |text| Err(Error::Usage(text)))
}

fn check_certificates(server: &Server) -> Result<(), Error> {
    let tls = Tls::load(server.tls.clone(), server.tls_port != 0)?;
    tls.check_validity()
        .map_err(|error| Error::Usage(error.to_string()))
}
