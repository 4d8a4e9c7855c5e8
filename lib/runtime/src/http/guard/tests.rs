use super::*;

fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in lines {
        headers.append(*name, HeaderValue::from_str(value).unwrap());
    }
    headers
}

fn judge(guard: &Guard, method: &Method, lines: &[(&'static str, &str)]) -> Result<(), Refusal> {
    guard.judge(method, "/topom", &headers(lines))
}

fn open() -> Guard {
    Guard::new("", "panel.example.org")
        .with_address("codis06.prod.example:18080")
        .with_records(|host| host == "codis04.prod.example")
}

#[test]
fn a_browser_calls_by_names_that_no_stranger_has() {
    let guard = open();
    let by = |host| judge(&guard, &Method::GET, &[("host", host)]);
    for good in [
        "127.0.0.1:18080",
        "[::1]:18080",
        "localhost:18080",
        "codis06:18080",
        "codis06.prod.example:18080",
        "codis04.prod.example",
        "panel.example.org",
        "",
    ] {
        assert_eq!(by(good), Ok(()), "{good}");
    }
    for bad in ["another.example:18080", "127.0.0.1.another.example"] {
        assert_eq!(by(bad), Err(Refusal::Host(bad.to_owned())), "{bad}");
    }
    assert_eq!(judge(&guard, &Method::GET, &[]), Ok(()), "HTTP/1.0");
    let two = [("host", "localhost"), ("host", "another.example")];
    assert!(judge(&guard, &Method::GET, &two).is_err());
    let foreign = headers(&[("host", "another.example")]);
    assert_eq!(guard.judge(&Method::GET, "/ready", &foreign), Ok(()));
    assert!(guard.judge(&Method::PUT, "/ready", &foreign).is_err());
}

#[test]
fn programs_call_by_any_name() {
    let by = |name, value| {
        judge(
            &open(),
            &Method::PUT,
            &[("host", "x.example"), (name, value)],
        )
    };
    assert_eq!(by("accept-encoding", "gzip"), Ok(()), "originals");
    assert_eq!(by("sec-codis", "1"), Ok(()));
    for browser in ["gzip, deflate", "gzip, deflate, br, zstd", "identity"] {
        assert!(by("accept-encoding", browser).is_err(), "{browser}");
    }
}

#[test]
fn changes_come_from_pages_of_the_same_site() {
    let by = |host: &str, origin: &str, more: (&'static str, &str)| {
        let lines = [("host", host), ("origin", origin), more];
        judge(&open(), &Method::PUT, &lines)
    };
    let none = ("accept", "*/*");
    let here = "127.0.0.1:18090";
    assert_eq!(by(here, "http://127.0.0.1:18090", none), Ok(()));
    assert_eq!(by("CODIS06", "http://codis06", none), Ok(()));
    for foreign in [
        "http://another.example",
        "http://127.0.0.1:8000",
        "http://localhost:18090",
        "http://wiki",
        "null",
    ] {
        assert_eq!(
            by(here, foreign, none),
            Err(Refusal::Origin(foreign.to_owned()))
        );
    }
    // Behind a proxy that changes `Host`.
    let front = "https://front.example";
    assert!(by(here, front, none).is_err());
    assert_eq!(by(here, front, ("sec-fetch-site", "same-origin")), Ok(()));
    assert!(by(here, front, ("sec-fetch-site", "cross-site")).is_err());
    assert_eq!(
        by(here, front, ("x-forwarded-host", "front.example")),
        Ok(())
    );
    assert_eq!(by(here, "http://panel.example.org", none), Ok(()));
    let read = [("host", here), ("origin", "http://another.example")];
    assert_eq!(judge(&open(), &Method::GET, &read), Ok(()));
}

#[test]
fn with_a_password_only_that_counts() {
    let guard = Guard::new("a:b \u{e4}", "");
    let with = |credentials: &str| {
        let lines = [("host", "any.example"), ("authorization", credentials)];
        judge(&guard, &Method::GET, &lines)
    };
    assert_eq!(with(&credentials("a:b \u{e4}")), Ok(()));
    let somebody = STANDARD.encode("me:a:b \u{e4}");
    assert_eq!(with(&format!("basic {somebody}")), Ok(()));
    for wrong in ["a:b", "", "a:b \u{e4} "] {
        assert_eq!(with(&credentials(wrong)), Err(Refusal::Password));
    }
    for wrong in ["", "Basic", "Basic !", &format!("Bearer {somebody}")] {
        assert_eq!(with(wrong), Err(Refusal::Password), "{wrong}");
    }
    let program = [("sec-codis", "1"), ("accept-encoding", "gzip")];
    assert_eq!(
        judge(&guard, &Method::GET, &program),
        Err(Refusal::Password)
    );
    assert_eq!(guard.judge(&Method::GET, "/live", &headers(&[])), Ok(()));
    // A browser also sends the password with requests from third-party pages.
    let password = credentials("a:b \u{e4}");
    let sent = [
        ("host", "127.0.0.1:18090"),
        ("authorization", &*password),
        ("origin", "http://another.example"),
    ];
    assert!(matches!(
        judge(&guard, &Method::PUT, &sent),
        Err(Refusal::Origin(_))
    ));
}
