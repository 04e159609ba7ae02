//! A program on a pseudo-terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::ptr::null_mut;
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use crate::support::wait::PATIENCE;

pub struct Terminal {
    child: Child,
    keyboard: File,
    screen: Receiver<Vec<u8>>,
    /// The output that no expectation has consumed yet.
    unread: Vec<u8>,
}

impl Terminal {
    pub fn start(mut command: Command) -> Terminal {
        let (keyboard, device) = open_pair();
        let stream = || device.try_clone().expect("a descriptor");
        command.stdin(stream()).stdout(stream()).stderr(stream());
        // Only a controlling terminal turns Ctrl-C into a signal.
        let take_control = || {
            // SAFETY: both calls take plain integers.
            let failed =
                unsafe { libc::setsid() < 0 || libc::ioctl(0, libc::TIOCSCTTY as _, 0) < 0 };
            match failed {
                true => Err(std::io::Error::last_os_error()),
                false => Ok(()),
            }
        };
        // SAFETY: the closure only makes calls that are safe after a fork.
        unsafe { command.pre_exec(take_control) };
        let child = command.env("TERM", "xterm").spawn().expect("the program");
        let (sender, screen) = channel();
        let mut output = keyboard.try_clone().expect("a descriptor");
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = output.read(&mut buffer)
                && sender.send(buffer[..length].to_vec()).is_ok()
            {}
        });
        Terminal {
            child,
            keyboard,
            screen,
            unread: vec![],
        }
    }

    pub fn press(&mut self, keys: &str) {
        self.keyboard
            .write_all(keys.as_bytes())
            .expect("a terminal");
    }

    /// Waits for this text, and returns the output up to its end.
    pub fn expect(&mut self, text: &str) -> String {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let mut windows = self.unread.windows(text.len());
            if let Some(at) = windows.position(|window| window == text.as_bytes()) {
                let read: Vec<u8> = self.unread.drain(..at + text.len()).collect();
                return String::from_utf8_lossy(&read).into_owned();
            }
            let left = deadline.saturating_duration_since(Instant::now());
            match self.screen.recv_timeout(left) {
                Ok(bytes) => self.unread.extend(bytes),
                Err(_) => panic!("no {text:?} in {:?}", String::from_utf8_lossy(&self.unread)),
            }
        }
    }

    /// Waits until the program has turned the echo off.
    pub fn wait_for_hidden_input(&self) {
        let deadline = Instant::now() + PATIENCE;
        // SAFETY: `termios` consists of integers, and tcgetattr(3) writes only it.
        let echoes = || unsafe {
            let mut modes: libc::termios = std::mem::zeroed();
            assert_eq!(libc::tcgetattr(self.keyboard.as_raw_fd(), &mut modes), 0);
            modes.c_lflag & libc::ECHO != 0
        };
        while echoes() {
            assert!(Instant::now() < deadline, "the terminal still echoes");
            std::thread::yield_now();
        }
    }

    pub fn exit_code(&mut self) -> Option<i32> {
        self.child.wait().expect("the program ends").code()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // The program may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The user's side and the program's side of a new terminal.
fn open_pair() -> (File, OwnedFd) {
    let mut size = libc::winsize {
        ws_row: 12,
        ws_col: 200,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    let (mut user, mut program) = (0, 0);
    let (name, modes) = (null_mut(), null_mut());
    // SAFETY: openpty(3) writes two descriptors, which nothing else owns, and reads the size.
    unsafe {
        let opened = libc::openpty(&mut user, &mut program, name, modes, &raw mut size);
        assert_eq!(opened, 0, "{}", std::io::Error::last_os_error());
        for descriptor in [user, program] {
            libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC);
        }
        (File::from_raw_fd(user), OwnedFd::from_raw_fd(program))
    }
}
