//! Keeps a fork, or the node of `aerodb check`, from sending anything out.
//!
//! Email, webhooks, functions, OAuth, object stores and traces use different network libraries. A
//! seccomp filter covers all of them, DNS and child processes included, and cannot be removed. The
//! node can still accept connections and respond on them.

use std::io;
use std::mem::offset_of;
use std::path::Path;

use libc::{c_long, c_ulong, seccomp_data, sock_filter};

use crate::shared::exit::UserError;
use crate::shared::fork::is_fork;

/// `AUDIT_ARCH_*` in `linux/audit.h`. System call numbers differ between architectures.
#[cfg(target_arch = "x86_64")]
const ARCHITECTURE: u32 = 0xC000_003E;
#[cfg(target_arch = "aarch64")]
const ARCHITECTURE: u32 = 0xC000_00B7;
/// The bit that selects the x32 system calls, which share the architecture of x86-64.
const X32_CALL: u32 = 0x4000_0000;
/// The bits of a socket's type that are not flags.
const SOCKET_TYPE_MASK: u32 = 0xF;

const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
const DENY: u32 = libc::SECCOMP_RET_ERRNO | libc::ENETUNREACH as u32;

/// Isolates this process if `data_dir` is a fork's. A fork does not start without isolation.
pub(super) fn isolate_fork(data_dir: &Path) -> Result<(), UserError> {
    if !is_fork(data_dir) {
        return Ok(());
    }
    block_outbound_connections()
}

/// Isolates this process for good.
pub(super) fn block_outbound_connections() -> Result<(), UserError> {
    install(&mut build_filter(), libc::SECCOMP_FILTER_FLAG_TSYNC).map_err(|error| {
        UserError::failed("cannot block the outbound connections of the node")
            .why(format!("the kernel refused a seccomp filter: {error}"))
            .remedy("run it on a system that supports seccomp")
    })
}

fn build_filter() -> Vec<sock_filter> {
    let statement = |code: u32, k: u32| sock_filter { code: code as u16, jt: 0, jf: 0, k };
    let load = |offset: usize| statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32);
    // The lower half, on a little-endian machine.
    let load_argument = |index: usize| load(offset_of!(seccomp_data, args) + 8 * index);
    let finish = |action: u32| statement(libc::BPF_RET | libc::BPF_K, action);
    // Skips `jt` instructions if the test holds, and `jf` otherwise.
    let jump = |test: u32, k: u32, jt: u8, jf: u8| sock_filter {
        jt,
        jf,
        ..statement(libc::BPF_JMP | test | libc::BPF_K, k)
    };
    let skip_unless_call = |call: c_long, count: u8| jump(libc::BPF_JEQ, call as u32, 0, count);

    let mut filter = vec![
        load(offset_of!(seccomp_data, arch)),
        jump(libc::BPF_JEQ, ARCHITECTURE, 1, 0),
        finish(DENY),
        load(offset_of!(seccomp_data, nr)),
        jump(libc::BPF_JSET, X32_CALL, 0, 1),
        finish(DENY),
        // Other kinds of socket can send without connecting.
        skip_unless_call(libc::SYS_socket, 5),
        load_argument(1),
        statement(libc::BPF_ALU | libc::BPF_AND | libc::BPF_K, SOCKET_TYPE_MASK),
        jump(libc::BPF_JEQ, libc::SOCK_STREAM as u32, 0, 1),
        finish(ALLOW),
        finish(DENY),
    ];
    // The operations of io_uring do not pass the filter.
    for call in [libc::SYS_connect, libc::SYS_io_uring_setup] {
        filter.extend([skip_unless_call(call, 1), finish(DENY)]);
    }
    // TCP Fast Open connects with the first write.
    for (call, flags) in [(libc::SYS_sendto, 3), (libc::SYS_sendmsg, 2), (libc::SYS_sendmmsg, 3)] {
        filter.extend([
            skip_unless_call(call, 4),
            load_argument(flags),
            jump(libc::BPF_JSET, libc::MSG_FASTOPEN as u32, 0, 1),
            finish(DENY),
            finish(ALLOW),
        ]);
    }
    filter.push(finish(ALLOW));
    filter
}

/// Without `SECCOMP_FILTER_FLAG_TSYNC` in `flags`, the filter applies only to this thread.
#[allow(unsafe_code)]
fn install(filter: &mut [sock_filter], flags: c_ulong) -> io::Result<()> {
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
    let (on, unused): (c_ulong, c_ulong) = (1, 0);
    // SAFETY: prctl takes only numbers. seccomp copies `program` and `filter`, which outlive it.
    let result = unsafe {
        if libc::prctl(libc::PR_SET_NO_NEW_PRIVS, on, unused, unused, unused) != 0 {
            return Err(io::Error::last_os_error());
        }
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
    };
    match result {
        0 => Ok(()),
        -1 => Err(io::Error::last_os_error()),
        thread => Err(io::Error::other(format!("thread {thread} has another filter"))),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream, UdpSocket};

    use super::*;

    #[test]
    fn an_isolated_thread_responds_but_cannot_connect() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let mut client = TcpStream::connect(address).unwrap();
        let isolated = std::thread::spawn(move || {
            install(&mut build_filter(), 0).unwrap();
            TcpListener::bind("127.0.0.1:0").unwrap();
            listener.accept().unwrap().0.write_all(b"hello").unwrap();
            [TcpStream::connect(address).map(drop), UdpSocket::bind("127.0.0.1:0").map(drop)]
        });
        for attempt in isolated.join().unwrap() {
            assert_eq!(attempt.unwrap_err().kind(), io::ErrorKind::NetworkUnreachable);
        }
        let mut response = String::new();
        client.read_to_string(&mut response).unwrap();
        assert_eq!(response, "hello");
    }
}
