//! The control socket in the data folder. Its path may be longer than the address of a Unix socket.
//!
//! A gateway has no folder. Its socket has an abstract name, and thus no permissions, so it checks the user of each connection.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::os::unix::net::{self, SocketAddr, UnixStream};
use std::path::{Path, PathBuf};

use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixListener;

use super::{Response, SOCKET};

/// The longest path that is used as an address, which can have 108 bytes. Longer paths are replaced by one that
/// refers to the open folder.
const PATH_LEN_MAX: usize = 100;
/// The variable that the container image sets.
const IN_IMAGE: &str = "VERBATIM_IN_IMAGE";
const OTHER_USER: &str =
    "the gateway belongs to another user: run the command as that user, or use --control";

/// Connects to the host that uses this data folder.
pub(super) fn connect(data: &Path) -> io::Result<UnixStream> {
    let (address, _open) = address(data)?;
    UnixStream::connect(address)
}

/// Binds the socket in a private folder, sets its permissions, and then moves it. Thus, the socket never has broader
/// permissions than intended.
pub(super) fn bind(data: &Path) -> io::Result<UnixListener> {
    let private = data.join(format!(".control-{}", std::process::id()));
    match fs::remove_dir_all(&private) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => DirBuilder::new().mode(0o700).create(&private)?,
    }
    let listening = bind_in(&private).and_then(|listener| {
        let bound = private.join(SOCKET);
        fs::set_permissions(&bound, Permissions::from_mode(0o600))?;
        fs::rename(&bound, data.join(SOCKET))?;
        Ok(listener)
    });
    fs::remove_dir_all(&private)?;
    listening
}

fn bind_in(folder: &Path) -> io::Result<UnixListener> {
    let (address, _open) = address(folder)?;
    UnixListener::bind(address)
}

/// Returns the path of the socket, or an equivalent shorter one that is valid as long as the returned folder is open.
fn address(folder: &Path) -> io::Result<(PathBuf, Option<File>)> {
    let path = folder.join(SOCKET);
    if path.as_os_str().len() <= PATH_LEN_MAX {
        return Ok((path, None));
    }
    let open = File::open(folder)?;
    Ok((PathBuf::from(format!("/proc/self/fd/{}", open.as_raw_fd())).join(SOCKET), Some(open)))
}

fn of_gateway(port: u16) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("verbatim-gateway-{port}"))
}

/// Returns the second name of a gateway in the image, under which the health check finds it without knowing its port. Containers may share
/// a network, but not their root folder.
fn of_container() -> Option<SocketAddr> {
    let root = std::env::var_os(IN_IMAGE).and_then(|_| fs::metadata("/").ok())?;
    SocketAddr::from_abstract_name(format!("verbatim-container-{}-{}", root.dev(), root.ino())).ok()
}

pub(super) fn connect_gateway(port: u16) -> io::Result<UnixStream> {
    connect_owner(&of_gateway(port)?)
}

/// Connects to the gateway of this container, if there is one.
pub(super) fn connect_container() -> Option<UnixStream> {
    connect_owner(&of_container()?).ok()
}

fn connect_owner(address: &SocketAddr) -> io::Result<UnixStream> {
    let stream = UnixStream::connect_addr(address)?;
    stream.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _entered = runtime.enter();
    let stream = tokio::net::UnixStream::from_std(stream)?;
    // Any user can take the name while no gateway has it.
    let own = rustix::process::geteuid().as_raw();
    let other = stream.peer_cred()?.uid();
    if own != 0 && other != 0 && own != other {
        return Err(io::Error::other(OTHER_USER));
    }
    let stream = stream.into_std()?;
    stream.set_nonblocking(false).map(|()| stream)
}

pub(super) fn bind_gateway(port: u16) -> io::Result<UnixListener> {
    bind_abstract(&of_gateway(port)?)
}

/// Returns nothing outside of the image, or if the container has another gateway.
pub(super) fn bind_container() -> Option<UnixListener> {
    bind_abstract(&of_container()?).ok()
}

fn bind_abstract(address: &SocketAddr) -> io::Result<UnixListener> {
    let listener = net::UnixListener::bind_addr(address)?;
    listener.set_nonblocking(true)?;
    UnixListener::from_std(listener)
}

/// Accepts the next connection of this process's user or of root.
pub(super) async fn accept_owner(listener: &UnixListener) -> io::Result<tokio::net::UnixStream> {
    loop {
        let (mut stream, _) = listener.accept().await?;
        if [0, rustix::process::geteuid().as_raw()].contains(&stream.peer_cred()?.uid()) {
            return Ok(stream);
        }
        // The buffer of a new socket has room for this.
        _ = stream
            .write_all(
                format!("{}\n", serde_json::to_string(&Response::Failed(OTHER_USER.to_owned()))?).as_bytes(),
            )
            .await;
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_folder_may_have_any_path() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["short".to_owned(), "long".repeat(50)] {
            let data = folder.path().join(name);
            fs::create_dir(&data).unwrap();
            // The second round replaces the socket of an earlier process.
            for _ in 0..2 {
                let listener = bind(&data).unwrap();
                let connected = connect(&data).unwrap();
                listener.accept().await.unwrap();
                drop(connected);
            }
            assert_eq!(fs::read_dir(&data).unwrap().count(), 1);
        }
    }

    #[tokio::test]
    async fn a_socket_that_cannot_be_replaced_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join(SOCKET)).unwrap();
        assert!(bind(folder.path()).is_err() && connect(folder.path()).is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "nothing is left over");
    }
}
