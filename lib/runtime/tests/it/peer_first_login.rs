//! Tests of which new addresses receive the password.

use codis_bed::fake::Trap;
use codis_bed::process::{Spec, free_port, local};
use codis_runtime::peer::{Error, Login, first_login};

use codis_bed::wait::WAIT_MAX;

const PASSWORD: &str = "the-password-of-the-product";

#[codis_bed::test]
async fn only_a_server_with_a_password_receives_it() {
    let login = Login::with_password(PASSWORD);
    for answer in [
        "+OK\r\n",
        "-NOAUTH Authentication required.\r\n",
        "-ERR unknown command\r\n",
        "$34\r\nredis_version:7.0.0\r\nrole:master\r\n\r\n",
        "HTTP/1.1 400 Bad Request\r\n\r\n",
    ] {
        let trap = Trap::answering(answer);
        let met = first_login(&trap.server.addr, &login, WAIT_MAX).await;
        assert!(met.is_err(), "{answer}");
        let received = trap.received();
        assert!(
            received.contains("INFO") && !received.contains(PASSWORD),
            "{answer}: {received}"
        );
    }
}

#[codis_bed::test]
async fn a_server_is_given_its_password() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let server = Spec::server("redis-server", dir.path(), &local(port)).in_memory();
    let _server = server.set("requirepass", PASSWORD).up().await;
    let (addr, login) = (format!("127.0.0.1:{port}"), Login::with_password(PASSWORD));
    let (_, info) = first_login(&addr, &login, WAIT_MAX).await.unwrap();
    assert_eq!(info["role"], "master");
    for wrong in ["", "other"] {
        let met = first_login(&addr, &Login::with_password(wrong), WAIT_MAX).await;
        assert!(matches!(met, Err(Error::WrongPassword { .. })), "{wrong}");
    }
}
