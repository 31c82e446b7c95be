//! The gate: the first program of a container, which waits until the agent has connected the network namespace and then
//! executes its arguments in the same process.
//!
//! `build.rs` builds it as a static program without libc, so it runs in any image. It leaves the environment, the
//! descriptors and the signal mask as it found them.

#![no_std]
#![no_main]
// Nothing here may become a call to `memcpy` or `strlen`.
#![no_builtins]

use core::arch::{asm, global_asm};
use core::mem::MaybeUninit;

/// The agent sends SIGURG, which is ignored by default, so a late duplicate does not harm the application.
const RELEASE: isize = 23;
/// SIGINT, SIGQUIT and SIGTERM end the wait too. Bit N - 1 stands for signal N.
const SIGNALS: u64 = 1 << (RELEASE - 1) | 1 << 1 | 1 << 2 | 1 << 14;
const SIG_BLOCK: usize = 0;
const SIG_SETMASK: usize = 2;
const PATH_MAX_BYTES: usize = 4096;

const ENOENT: isize = -2;
const EINTR: isize = -4;
const ENOEXEC: isize = -8;
const EACCES: isize = -13;
const ENOTDIR: isize = -20;

#[cfg(target_arch = "x86_64")]
mod call {
    pub const WRITE: usize = 1;
    pub const SIGPROCMASK: usize = 14;
    pub const EXECVE: usize = 59;
    pub const SIGTIMEDWAIT: usize = 128;
    pub const EXIT_GROUP: usize = 231;
}

#[cfg(target_arch = "aarch64")]
mod call {
    pub const WRITE: usize = 64;
    pub const SIGPROCMASK: usize = 135;
    pub const EXECVE: usize = 221;
    pub const SIGTIMEDWAIT: usize = 137;
    pub const EXIT_GROUP: usize = 94;
}

#[cfg(target_arch = "x86_64")]
global_asm!(".globl _start", "_start:", "mov rdi, rsp", "call {main}", main = sym main);
#[cfg(target_arch = "aarch64")]
global_asm!(".globl _start", "_start:", "mov x0, sp", "bl {main}", main = sym main);

/// A null-terminated string.
type Text = *const u8;

/// # Safety
/// `stack` is the initial stack pointer: the argument count, the arguments, null, the environment, null.
unsafe extern "C" fn main(stack: *const usize) -> ! {
    // SAFETY: the kernel has laid out the stack as described, and each system call gets valid pointers.
    unsafe {
        if *stack < 2 {
            exit(127);
        }
        let (command, environment) = (stack.add(2).cast::<Text>(), stack.add(*stack + 2).cast::<Text>());
        let (signals, mut mask) = (SIGNALS, 0_u64);
        syscall(call::SIGPROCMASK, SIG_BLOCK, &raw const signals as usize, &raw mut mask as usize, 8);
        loop {
            match syscall(call::SIGTIMEDWAIT, &raw const signals as usize, 0, 0, 8) {
                RELEASE => break,
                EINTR => {}
                signal => exit(if signal > 0 { 128 + signal as usize } else { 125 }),
            }
        }
        syscall(call::SIGPROCMASK, SIG_SETMASK, &raw const mask as usize, 0, 8);
        let is_path = !find(*command, b'/').is_null();
        let error = if is_path { execute(*command, command, environment) } else { search(command, environment) };
        let reason = match error {
            ENOENT if !is_path => c"executable file not found in $PATH",
            ENOENT | ENOTDIR => c"no such file or directory",
            EACCES => c"permission denied",
            ENOEXEC => c"exec format error",
            _ => c"cannot be executed",
        };
        report(*command, reason.as_ptr().cast());
        exit(if error == ENOENT { 127 } else { 126 })
    }
}

/// Executes the command from the first directory of `PATH` that has it. Returns the error if none does.
unsafe fn search(command: *const Text, environment: *const Text) -> isize {
    let mut buffer = MaybeUninit::<[u8; PATH_MAX_BYTES]>::uninit();
    let path = buffer.as_mut_ptr().cast::<u8>();
    let mut error = ENOENT;
    // SAFETY: all strings are null-terminated, and a path is written only if it fits.
    unsafe {
        let (mut directory, name_len) = (path_variable(environment), len(*command));
        while !directory.is_null() {
            let colon = find(directory, b':');
            let directory_len = if colon.is_null() { len(directory) } else { colon.offset_from(directory) as usize };
            if directory_len + name_len + 2 <= PATH_MAX_BYTES {
                // An empty entry means the working directory.
                let end = copy(path, directory, directory_len);
                copy(copy(end, c"/".as_ptr().cast(), usize::from(directory_len != 0)), *command, name_len + 1);
                match execute(path, command, environment) {
                    ENOENT | ENOTDIR => {}
                    EACCES => error = EACCES,
                    other => return other,
                }
            }
            directory = if colon.is_null() { colon } else { colon.add(1) };
        }
    }
    error
}

/// The value of the last `PATH` entry, as runc uses it. Null if there is none.
unsafe fn path_variable(mut environment: *const Text) -> Text {
    let mut value = core::ptr::null();
    // SAFETY: the list ends with null, and a comparison stops at the first difference.
    unsafe {
        while !(*environment).is_null() {
            let entry = *environment;
            if b"PATH=".iter().enumerate().all(|(at, byte)| *entry.add(at) == *byte) {
                value = entry.add(5);
            }
            environment = environment.add(1);
        }
    }
    value
}

/// Writes one line to standard error, in one piece so that it is one log entry.
unsafe fn report(name: Text, reason: Text) {
    let mut buffer = MaybeUninit::<[u8; PATH_MAX_BYTES]>::uninit();
    let start = buffer.as_mut_ptr().cast::<u8>();
    let mut end = start;
    // SAFETY: all strings are null-terminated. Five parts of at most 800 bytes fit.
    unsafe {
        for part in &[c"exec: \"".as_ptr().cast(), name, c"\": ".as_ptr().cast(), reason, c"\n".as_ptr().cast()] {
            end = copy(end, *part, len(*part).min(800));
        }
        syscall(call::WRITE, 2, start as usize, end.offset_from(start) as usize, 0);
    }
}

unsafe fn execute(path: Text, command: *const Text, environment: *const Text) -> isize {
    // SAFETY: the caller passes a null-terminated string and two null-terminated lists.
    unsafe { syscall(call::EXECVE, path as usize, command as usize, environment as usize, 0) }
}

/// The first `byte` of `text`, which may be the terminator. Null if there is none.
unsafe fn find(mut text: Text, byte: u8) -> Text {
    // SAFETY: the loop ends at the terminator.
    unsafe {
        while *text != byte {
            if *text == 0 {
                return core::ptr::null();
            }
            text = text.add(1);
        }
    }
    text
}

unsafe fn len(text: Text) -> usize {
    // SAFETY: every string has a terminator.
    unsafe { find(text, 0).offset_from(text) as usize }
}

/// Returns the end of the copy.
unsafe fn copy(to: *mut u8, from: Text, len: usize) -> *mut u8 {
    // SAFETY: the caller has checked that both have `len` bytes.
    unsafe {
        for at in 0..len {
            to.add(at).write_volatile(*from.add(at));
        }
        to.add(len)
    }
}

fn exit(code: usize) -> ! {
    loop {
        // SAFETY: exit_group(2) touches no memory.
        unsafe { syscall(call::EXIT_GROUP, code, 0, 0, 0) };
    }
}

/// Returns the result, or the negated error number.
unsafe fn syscall(number: usize, a: usize, b: usize, c: usize, d: usize) -> isize {
    let result;
    #[cfg(target_arch = "x86_64")]
    // SAFETY: the caller passes valid arguments; the kernel clobbers rcx and r11.
    unsafe {
        asm!("syscall", inlateout("rax") number => result, in("rdi") a, in("rsi") b, in("rdx") c, in("r10") d,
            out("rcx") _, out("r11") _, options(nostack));
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: the caller passes valid arguments.
    unsafe {
        asm!("svc 0", in("x8") number, inlateout("x0") a => result, in("x1") b, in("x2") c, in("x3") d,
            options(nostack));
    }
    result
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo) -> ! {
    exit(125)
}
