use codis_core::command::Handling;
use codis_core::rng::SplitMix64;

use super::*;

fn parse(line: &str) -> Option<Result<Blocked, Bytes>> {
    let args: Vec<Bytes> = line.split(' ').map(|it| it.to_owned().into()).collect();
    let command = command::lookup(&args[0]).unwrap();
    let form = match command.handling() {
        Handling::Blocking(kind) => Form::Pop(kind),
        _ => Form::Streams {
            option: command::block_option(&args[..])?,
        },
    };
    command
        .takes(args.len())
        .then(|| Blocked::parse(form, command, args))
}

fn valid(line: &str) -> Blocked {
    parse(line).unwrap().unwrap()
}

fn request(line: &str) -> Bytes {
    encode(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn a_command_has_a_form_that_does_not_block() {
    for (line, source, immediate) in [
        ("BRPOP a b c 1.5", 1, "RPOP b"),
        ("bzpopmin a 0", 0, "zpopmin a"),
        ("BLMOVE a b LEFT RIGHT 0", 0, "LMOVE a b LEFT RIGHT"),
        ("BRPOPLPUSH a b 0", 0, "RPOPLPUSH a b"),
        ("BLMPOP 0 2 a b LEFT COUNT 2", 1, "LMPOP 1 b LEFT COUNT 2"),
    ] {
        assert_eq!(valid(line).encode_pop(source), request(immediate));
    }
    let trial = request("LMOVE codis:tmp:absent codis:tmp:absent UP LEFT");
    assert_eq!(valid("BLMOVE a b UP LEFT 0").encode_trial(), trial);
    let read = valid("XREAD BLOCK 5 COUNT 1 STREAMS a b c 1 2 3");
    let immediate = read.streams(&read.options()).encode_for(&[0, 2]);
    assert_eq!(immediate, request("XREAD COUNT 1 STREAMS a c 1 3"));
    assert!(!read.needs_transaction() && !read.needs_polling());
    assert!(valid("XREAD BLOCK 0 BLOCK 5 STREAMS a 1").needs_transaction());
    assert!(valid("XREADGROUP GROUP g c BLOCK 5 CLAIM 9 STREAMS a >").needs_polling());
    assert!(!valid("XREADGROUP GROUP claim c BLOCK 5 NOACK STREAMS a >").needs_polling());
    assert_eq!(
        valid("BRPOP a 1.5").timeout,
        Some(Duration::from_millis(1500))
    );
    assert_eq!(valid("BRPOP a 1e18").timeout, None);
    assert!(parse("BRPOP a -1").unwrap().is_err());
    for timeout in ["1e-400", "1e400", "inf"] {
        assert!(parse(&format!("BRPOP a {timeout}")).unwrap().is_err());
    }
    assert_eq!(valid("BRPOP a +0.0e5").timeout, None);
    let twice = valid("XREADGROUP GROUP a c GROUP b GROUP BLOCK 0 STREAMS k >");
    let once = valid("XREADGROUP GROUP b c BLOCK 0 STREAMS k >");
    assert_eq!(twice.rivals(), once.rivals());
}

#[test]
fn only_an_element_that_the_server_keeps_is_a_claim() {
    for (line, effect) in [
        ("BZPOPMIN a 0", Effect::Pop),
        ("BLMOVE a b LEFT LEFT 0", Effect::Claim),
        (
            "XREADGROUP GROUP g noack BLOCK 0 STREAMS a >",
            Effect::Claim,
        ),
        (
            "XREADGROUP GROUP g c BLOCK 0 NOACK STREAMS a >",
            Effect::Pop,
        ),
        ("XREAD BLOCK 0 STREAMS a $", Effect::Read),
    ] {
        assert_eq!(valid(line).effect(), effect, "{line}");
    }
}

#[test]
fn popped_elements_return_to_where_they_were() {
    for (line, reply, undo) in [
        ("BRPOP k 0", "*2\r\n$1\r\nk\r\n$1\r\nv\r\n", "RPUSH k v"),
        (
            "BZPOPMIN k 0",
            "*3\r\n$1\r\nk\r\n$1\r\nm\r\n,2.5\r\n",
            "ZADD k NX 2.5 m",
        ),
        (
            "BLMPOP 0 1 k LEFT COUNT 2",
            "*2\r\n$1\r\nk\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n",
            "LPUSH k b a",
        ),
    ] {
        let words = valid(line).undo(&reply.into()).unwrap();
        assert_eq!(encode(&words), request(undo));
    }
    assert_eq!(valid("BRPOPLPUSH a b 0").undo(&"$1\r\nv\r\n".into()), None);
}

#[test]
fn random_arguments_cause_no_panic() {
    let names = "BLPOP BLMPOP BZMPOP BLMOVE BRPOPLPUSH BZPOPMAX XREAD XREADGROUP";
    let words = "0 1 2 -1 nan $ > k BLOCK STREAMS GROUP LEFT COUNT";
    let [names, words] = [names, words].map(|all| all.split(' ').collect::<Vec<_>>());
    let (mut rng, mut parsed) = (SplitMix64::new(1), 0);
    for _ in 0..20_000 {
        let mut line = vec![*rng.pick(&names).unwrap()];
        for _ in 0..rng.below(8) {
            line.push(*rng.pick(&words).unwrap());
        }
        if let Some(Ok(blocked)) = parse(&line.join(" ")) {
            parsed += 1;
            assert!(blocked.tails().len() <= blocked.sources().len());
            blocked.rivals();
            blocked.needs_polling();
            let (count, options) = (blocked.keys().len(), blocked.options());
            if count > 0 && blocked.reads_streams() {
                assert_eq!(blocked.streams(&options).ids.len(), count);
            } else if count > 0 {
                blocked.encode_pop(blocked.sources().len() - 1);
            }
        }
    }
    assert!(parsed > 1000, "{parsed}");
}
