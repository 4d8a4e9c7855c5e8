//! Log files and their level while the process runs.

use std::path::Path;

use codis_core::xauth;

use super::daemon::Place;
use super::harness::wait_for;
use super::http::ask;

/// The name of the one log file, and its text.
fn log(dir: &Path) -> (String, String) {
    let files = std::fs::read_dir(dir).into_iter().flatten();
    let mut names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let Some(name) = names.next() else {
        return Default::default();
    };
    assert_eq!(names.next(), None, "one file");
    let text = std::fs::read_to_string(dir.join(&name)).unwrap();
    (name, text)
}

/// A file of today, lines with time, level and place; the level can be changed, and the secret of
/// the calls that do it is not in there.
#[codis_bed::test]
fn the_log_is_a_daily_file_whose_level_can_be_changed() {
    let place = Place::new("");
    let _running = place.start(&["-l", "logs/p.log", "--ncpu=1"]);
    let admin = place.admin.clone();
    wait_for("the admin API answers", || {
        std::net::TcpStream::connect(&admin).is_ok()
    });
    let model = ask(&admin, "GET", "/proxy/model", "", b"").json();
    let secret = xauth::proxy("t", "", model["token"].as_str().unwrap());
    let put = |what: &str| {
        let path = format!("/api/proxy/{}", what.replace('X', &secret));
        assert_eq!(
            ask(&admin, "PUT", &path, "", b"").text(),
            "\"OK\"",
            "{what}"
        );
    };
    let logs = place.path("logs");
    let seen = |text: &str| wait_for(text, || log(&logs).1.contains(text));

    put("forcegc/X");
    seen("path=\"/api/proxy/forcegc/***\"");
    put("loglevel/X/error");
    put("stats/reset/X");
    put("loglevel/X/Debug");
    seen("log level changed level=DEBUG");
    let (name, text) = log(&logs);
    assert!(!text.contains("stats/reset"), "not at level error: {text}");
    assert!(!text.contains(&secret), "{text}");
    let date = name.strip_prefix("p.log.").unwrap();
    let digits = date.bytes().filter(u8::is_ascii_digit).count();
    assert_eq!((date.len(), digits), (10, 8), "{name}");
    for line in text.lines() {
        let (time, rest) = line.split_once(" [").unwrap();
        assert!(time.len() == 24 && time.ends_with('Z'), "{line}");
        let (level, rest) = rest.split_once("] ").unwrap();
        assert!(
            ["INFO", "WARN", "DEBUG", "ERROR"].contains(&level),
            "{line}"
        );
        assert!(rest.contains(": "), "{line}");
    }
}
