//! Receives a snapshot as a file.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use codis_runtime::peer::Login;
use tokio::task::spawn_blocking;

use super::input::{Input, invalid};
use super::rdb::AUX;
use crate::error::Error;
use crate::link::{Link, broken, refused};
use crate::replication::Position;

/// A server sends a line break each second while it prepares a snapshot.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const BUFFER_BYTES: usize = 256 * 1024;
const LINE_BYTES_MAX: u64 = 4096;

type Reader = BufReader<Box<dyn Read + Send>>;

/// A snapshot that a server has begun. Dropping it ends the child process of the server.
pub struct Download {
    /// The end of the replication stream at the fork.
    pub position: Position,
    addr: String,
    reader: Reader,
    socket: Socket,
}

/// Ends a blocking read when it is dropped.
struct Socket(TcpStream);

impl Drop for Socket {
    fn drop(&mut self) {
        let _closed = self.0.shutdown(Shutdown::Both);
    }
}

impl Download {
    /// Makes a server fork.
    ///
    /// # Errors
    /// The server cannot be reached, or refuses.
    pub async fn request(addr: &str, login: &Login) -> Result<Self, Error> {
        let mut link = Link::open(addr, login).await?;
        super::ask_for_snapshot_only(&mut link).await?;
        link.push(&["PSYNC", "?", "-1"]);
        link.flush().await?;
        let (user, (stream, _)) = (link.user().to_owned(), link.into_parts());
        let receive = async {
            let (socket, reader) = stream.into_blocking()?;
            socket.set_read_timeout(Some(SILENCE_MAX))?;
            let (socket, mut reader) =
                (Socket(socket), Reader::with_capacity(BUFFER_BYTES, reader));
            let answer = spawn_blocking(move || Ok::<_, io::Error>((line(&mut reader)?, reader)));
            Ok::<_, io::Error>((answer.await??, socket))
        };
        let ((answer, reader), socket) = receive.await.map_err(|it| broken(addr, &it))?;
        let position = answer.strip_prefix('+').and_then(Position::of_snapshot);
        let reply = answer.trim_start_matches('-');
        Ok(Self {
            position: position.ok_or_else(|| refused(addr, &user, "PSYNC", reply))?,
            addr: addr.to_owned(),
            reader,
            socket,
        })
    }

    /// Writes the snapshot in another thread, and returns the writer.
    ///
    /// # Errors
    /// The server has ended the snapshot, or the writer has failed.
    pub async fn save<W: Write + Send + 'static>(self, mut writer: W) -> Result<W, Error> {
        let (mut reader, _socket) = (self.reader, self.socket);
        let saved = spawn_blocking(move || copy(&mut reader, &mut writer).map(|()| writer)).await;
        let saved = saved.unwrap_or_else(|error| Err(error.into()));
        saved.map_err(|error| broken(&self.addr, &format!("its snapshot has failed: {error}")))
    }
}

/// Returns the next line that is not empty.
fn line(reader: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    while line.trim().is_empty() {
        line.clear();
        if reader.by_ref().take(LINE_BYTES_MAX).read_line(&mut line)? == 0 {
            return Err(closed());
        }
    }
    Ok(line.trim_end().to_owned())
}

fn closed() -> io::Error {
    io::Error::other("the server has closed the connection; see its log")
}

/// Copies a file that comes after its length, or between two marks.
fn copy(reader: &mut impl BufRead, writer: &mut impl Write) -> io::Result<()> {
    let header = line(reader)?;
    let Some(mark) = header.strip_prefix("$EOF:").map(str::as_bytes) else {
        let len = header.strip_prefix('$').and_then(|it| it.parse().ok());
        let len: u64 = len.ok_or_else(|| invalid(header.clone()))?;
        let copied = io::copy(&mut reader.take(len), writer)?;
        return (copied == len).then_some(()).ok_or_else(closed);
    };
    // The last bytes are kept back, because they may be the mark.
    let mut kept = Vec::new();
    while kept != mark {
        let chunk = reader.fill_buf()?;
        if chunk.is_empty() {
            return Err(closed());
        }
        let (body, tail) = chunk.split_at(chunk.len().saturating_sub(mark.len()));
        let surplus = (kept.len() + tail.len()).saturating_sub(mark.len());
        writer.write_all(&kept[..surplus])?;
        writer.write_all(body)?;
        kept.drain(..surplus);
        kept.extend_from_slice(tail);
        let len = chunk.len();
        reader.consume(len);
    }
    Ok(())
}

/// Returns the database in which the stream after a snapshot begins, if the snapshot names it. A
/// replica adds no `SELECT` to the stream that it forwards.
///
/// # Errors
/// The file is cut short.
pub fn stream_database(snapshot: impl Read) -> io::Result<Option<u32>> {
    let mut input = Input::new(snapshot);
    input.array::<9>()?;
    while input.byte()? == AUX {
        let is_wanted = input.string()? == b"repl-stream-db";
        let value = input.string()?;
        if is_wanted {
            return Ok(String::from_utf8_lossy(value).parse().ok());
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_ends_at_its_mark_or_length_in_chunks_of_any_size() {
        for input in ["\n\n$EOF:mark\r\nthe mar filemark", "$12\r\nthe mar file*1"] {
            for chunk in 1..20 {
                let read = |input: &str| {
                    let (mut reader, mut file) = (
                        BufReader::with_capacity(chunk, input.as_bytes()),
                        Vec::new(),
                    );
                    copy(&mut reader, &mut file).ok().map(|()| file)
                };
                assert_eq!(read(input).as_deref(), Some(&b"the mar file"[..]));
                assert_eq!(read(&input[..input.len() - 3]), None);
            }
        }
    }
}
