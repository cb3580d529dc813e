//! Asks the kernel what a socket holds, and frees it. Only Linux charges sockets to a memory limit, so other systems are not asked.

#[cfg(target_os = "linux")]
pub(crate) use linux::{reach, received_memory, reset, unacknowledged};
#[cfg(not(target_os = "linux"))]
pub(crate) use other::{reach, received_memory, reset, unacknowledged};

#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "neither rustix nor socket2 wraps these requests")]
mod linux {
    use std::mem::{offset_of, zeroed};
    use std::os::fd::AsRawFd as _;

    use libc::c_int;
    use socket2::Socket;

    /// Asks for `SIOCOUTQ` in tcp(7). A sandbox may answer 0, and then nothing is held.
    pub(crate) fn unacknowledged(socket: &Socket) -> usize {
        let mut bytes: c_int = 0;
        // SAFETY: The descriptor is borrowed for the call, and the request writes one `int`. After an error, that stays 0.
        unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
        bytes.try_into().unwrap_or(0)
    }

    /// Asks for `TCP_INFO`, which has the peer's window since Linux 5.4.
    pub(crate) fn reach(socket: &Socket) -> Option<usize> {
        // SAFETY: The struct has only integers.
        let (info, length) = unsafe { option::<libc::tcp_info>(socket, libc::IPPROTO_TCP, libc::TCP_INFO) }?;
        let has_window = length > offset_of!(libc::tcp_info, tcpi_snd_wnd);
        let bytes = has_window.then(|| (info.tcpi_delivery_rate / 10).min(info.tcpi_snd_wnd.into()))?;
        bytes.try_into().ok()
    }

    /// Returns the memory that is charged for received packets. Unlike the number of readable bytes, this includes the
    /// packets' overhead, and the packets behind a lost one. Some sandboxes do not know `SO_MEMINFO`.
    pub(crate) fn received_memory(socket: &Socket) -> Option<u64> {
        const PACKETS: usize = libc::SK_MEMINFO_RMEM_ALLOC as usize;
        const CHARGED_AHEAD: usize = libc::SK_MEMINFO_FWD_ALLOC as usize;
        // SAFETY: The array has only integers.
        let (info, _) = unsafe { option::<[i32; CHARGED_AHEAD + 1]>(socket, libc::SOL_SOCKET, libc::SO_MEMINFO) }?;
        info[PACKETS].saturating_add(info[CHARGED_AHEAD]).try_into().ok()
    }

    /// Resets the connection and frees its buffers, while the descriptor stays valid: see `AF_UNSPEC` in connect(2). If a
    /// sandbox refuses that, closing the descriptor frees them later.
    pub(crate) fn reset(socket: &Socket) {
        let _ = rustix::net::connect_unspec(socket);
    }

    /// Returns an option of the socket, and how many of its bytes the kernel has written. The rest are zero.
    ///
    /// # Safety
    /// Any bytes must be a valid `T`.
    unsafe fn option<T>(socket: &Socket, level: c_int, name: c_int) -> Option<(T, usize)> {
        let mut length = libc::socklen_t::try_from(size_of::<T>()).ok()?;
        // SAFETY: The descriptor is borrowed for the call, and the kernel writes at most `length` bytes.
        unsafe {
            let mut value: T = zeroed();
            let place = (&raw mut value).cast();
            let result = libc::getsockopt(socket.as_raw_fd(), level, name, place, &raw mut length);
            (result == 0).then_some((value, length as usize))
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    use socket2::Socket;

    pub(crate) const fn unacknowledged(_: &Socket) -> usize {
        0
    }

    pub(crate) const fn reach(_: &Socket) -> Option<usize> {
        None
    }

    pub(crate) const fn reset(_: &Socket) {}

    pub(crate) const fn received_memory(_: &Socket) -> Option<u64> {
        None
    }
}
