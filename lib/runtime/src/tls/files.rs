//! Reading certificates and keys.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls_pki_types::pem::{self, PemObject as _};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::settings::{Identity, Settings};
use crate::secret::{PEM_AS_PATH, is_pem};

/// The size limit of a file. The bundle of all public authorities has 250 KiB.
const FILE_BYTES_MAX: u64 = 4 << 20;

const BEGIN_LINE: &str = "it is not valid PEM: a BEGIN line must end after its five dashes; \
                          restore the line ends if they were lost, or written as \\n";
const NOT_BASE64: &str = "it is not valid PEM: the text between BEGIN and END is not base64";

/// Why TLS cannot be used as configured. Each message needs no further context.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A directive is absent.
    #[error("TLS needs `{name}`, which is not set")]
    Missing { name: &'static str },
    /// Neither directive that names authorities is set.
    #[error(
        "`tls-ca-cert-file` or `tls-ca-cert-dir` must be set when `tls-replication` is yes or \
         `tls-auth-clients` is not no"
    )]
    NoAuthorities,
    /// A file cannot be read.
    #[error("cannot read {path}: {error}")]
    File { path: PathBuf, error: io::Error },
    /// The content of a file is invalid.
    #[error("cannot use {path}: {reason}")]
    Content { path: PathBuf, reason: String },
    /// The certificates and keys do not work together.
    #[error("cannot set up TLS: {0}")]
    Refused(rustls::Error),
    /// The authorities cannot be used.
    #[error("cannot use the certificate authorities: {0}")]
    Authorities(String),
    /// A setting is invalid, or needs another one.
    #[error("{0}")]
    Setting(String),
    /// The thread that reloads the files cannot be started.
    #[error("cannot watch the certificate files: {0}")]
    Watch(io::Error),
}

pub(super) fn content(path: &Path, reason: impl ToString) -> Error {
    Error::Content {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

/// Returns the error for a certificate and key that rustls does not accept.
pub(super) fn unusable(identity: &Identity<'_>, error: rustls::Error) -> Error {
    match error {
        rustls::Error::InconsistentKeys(_) => {
            let cert = identity.cert.display();
            let reason = format!("the key does not belong to the first certificate in {cert}");
            content(identity.key, reason)
        }
        rustls::Error::InvalidCertificate(error) => {
            let reason = format!("the certificate is malformed, or not X.509 version 3: {error}");
            content(identity.cert, reason)
        }
        rustls::Error::General(text) if text.contains("private key") => content(
            identity.key,
            "the key is malformed or unsupported: use RSA of 2048 to 4096 bits, ECDSA on P-256 \
             or P-384, or Ed25519",
        ),
        other => Error::Refused(other),
    }
}

/// The text of a [`pem::Error`] quotes the file, which may be a key.
fn malformed(path: &Path, error: &pem::Error) -> Error {
    let reason = match error {
        pem::Error::MissingSectionEnd { .. } => {
            "no END line: it is truncated, or has lost its line ends"
        }
        pem::Error::IllegalSectionStart { .. } => BEGIN_LINE,
        _ => NOT_BASE64,
    };
    content(path, reason)
}

/// Reads a PEM file, which may have a byte order mark, any line ends, and indented lines.
fn read(path: &Path) -> Result<String, Error> {
    if is_pem(&path.to_string_lossy()) {
        return Err(Error::Setting(format!("a TLS setting: {PEM_AS_PATH}")));
    }
    let failed = |error| Error::File {
        path: path.to_owned(),
        error,
    };
    // Opening a pipe would block.
    if !path.metadata().map_err(failed)?.is_file() {
        return Err(content(path, "it is not a regular file"));
    }
    let mut bytes = Vec::new();
    let mut file = std::fs::File::open(path)
        .map_err(failed)?
        .take(FILE_BYTES_MAX + 1);
    if file.read_to_end(&mut bytes).map_err(failed)? as u64 > FILE_BYTES_MAX {
        return Err(content(path, "it is larger than 4 MiB"));
    }
    match bytes.as_slice() {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [1..=0x7f, 0, _, 0, ..] | [0, 1..=0x7f, 0, ..] => {
            Err(content(path, "it is UTF-16: save it as UTF-8"))
        }
        [0x30, 0x81..=0x84, ..] => Err(content(
            path,
            "it is in a binary format (DER or PKCS #12): convert it to PEM with openssl",
        )),
        // `cat` leaves the marks of later files in the text, and joins lines if a file lacks its
        // last newline.
        _ => {
            let text = String::from_utf8_lossy(&bytes).replace('\u{feff}', "");
            let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
            let lines = text.split(['\n', '\r']).map(str::trim);
            Ok(lines.flat_map(|line| [line, "\n"]).collect())
        }
    }
}

/// Returns a hash that changes with the content of any file of the settings.
pub(super) fn fingerprint(settings: &Settings) -> u64 {
    let named = [
        &settings.cert_file,
        &settings.key_file,
        &settings.client_cert_file,
        &settings.client_key_file,
        &settings.ca_cert_file,
    ];
    let listed = settings.ca_cert_dir.as_deref().map(files_in);
    let listed = listed.and_then(Result::ok).unwrap_or_default();
    let mut hasher = DefaultHasher::new();
    for path in named.into_iter().flatten().chain(&listed) {
        read(path).ok().hash(&mut hasher);
    }
    hasher.finish()
}

/// Reads a certificate chain and its key.
pub(super) fn identity(
    identity: &Identity<'_>,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), Error> {
    let chain = certificates(identity.cert)?;
    Ok((chain, key(identity.key, identity.pass)?))
}

/// The certificates in a file, at least one.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let pem = read(path)?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let all = all.map_err(|error| malformed(path, &error))?;
    if all.is_empty() {
        return Err(content(path, "there is no PEM certificate in it"));
    }
    Ok(all)
}

/// The first key in a file.
pub(super) fn key(path: &Path, pass: Option<&str>) -> Result<PrivateKeyDer<'static>, Error> {
    let pem = read(path)?;
    if pem.contains("Proc-Type: ") {
        let reason = "the key is encrypted in the old form of OpenSSL; convert it with \
                      `openssl pkcs8 -topk8`";
        return Err(content(path, reason));
    }
    match PrivateKeyDer::from_pem_slice(pem.as_bytes()) {
        Err(pem::Error::NoItemsFound) => decrypted(path, &pem, pass),
        key => key.map_err(|error| malformed(path, &error)),
    }
}

/// The key of an encrypted PKCS #8 file.
fn decrypted(path: &Path, text: &str, pass: Option<&str>) -> Result<PrivateKeyDer<'static>, Error> {
    let Some((_, rest)) = text.split_once("-----BEGIN ENCRYPTED PRIVATE KEY-----\n") else {
        // A BEGIN line inside a line of JSON or YAML does not start a section.
        return Err(match text.contains("PRIVATE KEY-----\\") {
            true => content(path, BEGIN_LINE),
            false => content(path, "there is no PEM private key in it"),
        });
    };
    let Some(pass) = pass else {
        return Err(content(
            path,
            "the key is encrypted and there is no password for it (`tls-key-file-pass` or \
             `tls_key_file_pass`)",
        ));
    };
    let body: String = rest.lines().take_while(|it| !it.starts_with('-')).collect();
    let der = STANDARD.decode(body);
    let der = der.map_err(|_| content(path, NOT_BASE64))?;
    let undecryptable = |_| {
        let reason = "the key cannot be decrypted: check its password, and encrypt it with AES \
                      (`openssl pkcs8 -topk8 -v2 aes-256-cbc`)";
        content(path, reason)
    };
    let key = EncryptedPrivateKeyInfoRef::try_from(der.as_slice())
        .and_then(|encrypted| encrypted.decrypt(pass))
        .map_err(undecryptable)?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}

/// The certificates of the authorities.
pub(super) fn authorities(settings: &Settings) -> Result<Vec<CertificateDer<'static>>, Error> {
    let mut all = Vec::new();
    if let Some(file) = &settings.ca_cert_file {
        all.extend(certificates(file)?);
    }
    if let Some(dir) = &settings.ca_cert_dir {
        let before = all.len();
        for path in files_in(dir)? {
            // A directory of OpenSSL also holds lists of revoked certificates, and notes.
            all.extend(certificates(&path).unwrap_or_default());
        }
        if all.len() == before {
            return Err(content(dir, "there is no PEM certificate in it"));
        }
    }
    if settings.ca_cert_file.is_none() && settings.ca_cert_dir.is_none() {
        return Err(Error::NoAuthorities);
    }
    Ok(all)
}

/// Returns the authorities that the host trusts.
pub(super) fn system_authorities() -> Result<Vec<CertificateDer<'static>>, Error> {
    let mut all = rustls_native_certs::load_native_certs().certs;
    all.retain(|it| rustls::RootCertStore::empty().add(it.clone()).is_ok());
    if all.is_empty() {
        let reason = "the system has none: set tls_ca_file, or install ca-certificates";
        return Err(Error::Authorities(reason.to_owned()));
    }
    Ok(all)
}

fn files_in(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let failed = |error| Error::File {
        path: dir.to_owned(),
        error,
    };
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if path.is_file() {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
