//! Lines of one container's log out of the bytes of sessions, each passed on once however often it is read. Pure.

/// Longer than any line an agent sends (64 KiB and its time); what is longer still is passed on in pieces.
const LINE_MAX_BYTES: usize = 80 << 10;

/// One line, without its newline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// Unix ms; None = an agent of an older version, which dates none.
    pub time_ms: Option<u64>,
    pub is_stderr: bool,
    pub text: Vec<u8>,
}

/// What has arrived of a line, and how far the log was passed on.
#[derive(Debug, Default)]
pub struct Lines {
    partial: Vec<u8>,
    is_stderr: bool,
    /// The newest time that was passed on, and how many lines had it.
    pub last_ms: u64,
    count: u32,
    /// Of these, how many are yet to be said again.
    known: u32,
}

impl Lines {
    /// The lines that are whole with these bytes and were not passed on before.
    pub fn push(&mut self, bytes: &[u8], is_last: bool) -> Vec<Line> {
        let mut lines = Vec::new();
        for byte in bytes {
            match byte {
                b'\n' => lines.extend(self.end_line()),
                _ => self.partial.push(*byte),
            }
            if self.partial.len() >= LINE_MAX_BYTES {
                lines.extend(self.end_line());
            }
        }
        if is_last && !self.partial.is_empty() {
            lines.extend(self.end_line());
        }
        lines
    }

    /// Sets the stream of the bytes that follow. A change ends the line that the other stream has left open.
    pub fn switch(&mut self, is_stderr: bool) -> Vec<Line> {
        let ended = self.push(&[], is_stderr != self.is_stderr);
        self.is_stderr = is_stderr;
        ended
    }

    /// From here on the log is read again, beginning with what was written at `last_ms`.
    pub fn begin_again(&mut self) {
        self.partial.clear();
        self.known = self.count;
    }

    fn end_line(&mut self) -> Option<Line> {
        let line = parse(std::mem::take(&mut self.partial), self.is_stderr);
        let time_ms = line.time_ms.unwrap_or(self.last_ms);
        if time_ms == self.last_ms && self.known > 0 {
            self.known -= 1;
            return None;
        }
        if time_ms > self.last_ms {
            (self.last_ms, self.count, self.known) = (time_ms, 0, 0);
        }
        // A line that is older was written by a clock that was set back.
        self.count += u32::from(time_ms == self.last_ms);
        Some(line)
    }
}

/// `1795168980250 TEXT`. Milliseconds since 1970 have 13 digits until 2286.
fn parse(line: Vec<u8>, is_stderr: bool) -> Line {
    let time = line.get(..13).filter(|digits| digits.iter().all(u8::is_ascii_digit) && line.get(13) == Some(&b' '));
    match time.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok()) {
        Some(time_ms) => Line { time_ms: Some(time_ms), is_stderr, text: line[14..].to_vec() },
        None => Line { time_ms: None, is_stderr, text: line },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(lines: Vec<Line>) -> Vec<String> {
        lines.into_iter().map(|line| String::from_utf8(line.text).expect("text")).collect()
    }

    #[test]
    fn lines_are_whole_however_they_arrive() {
        let mut lines = Lines::default();
        assert_eq!(texts(lines.push(b"one\ntw", false)), ["one"]);
        assert_eq!(texts(lines.push(b"o\n\nthree", false)), ["two", ""]);
        assert_eq!(texts(lines.push(b"", true)), ["three"]);
    }

    #[test]
    fn a_line_is_dated_if_its_agent_dates_it() {
        let mut lines = Lines::default();
        let told = lines.push(b"1795168980250 200 OK\n200 OK\n", false);
        let line = |time_ms| Line { time_ms, is_stderr: false, text: b"200 OK".to_vec() };
        assert_eq!(told, [line(Some(1_795_168_980_250)), line(None)]);
    }

    #[test]
    fn a_log_that_is_read_again_goes_on_after_the_last_line() {
        let mut lines = Lines::default();
        let said = |times: &[(u64, &str)]| -> Vec<u8> {
            times.iter().flat_map(|(ms, text)| format!("{} {text}\n", 1_795_168_980_000 + ms).into_bytes()).collect()
        };
        assert_eq!(texts(lines.push(&said(&[(1, "a"), (5, "b"), (5, "c")]), false)), ["a", "b", "c"]);
        assert_eq!(lines.last_ms, 1_795_168_980_005);
        lines.push(b"1795168980009 cut o", false);
        for more in ["d", "e"] {
            lines.begin_again();
            let again = said(&[(5, "b"), (5, "c"), (5, "d"), (5, "e")]);
            let until = again.len() / 4 * if more == "d" { 3 } else { 4 };
            assert_eq!(texts(lines.push(&again[..until], false)), [more]);
        }
        lines.begin_again();
        assert_eq!(texts(lines.push(&said(&[(7, "f"), (7, "g")]), false)), ["f", "g"], "the others were rotated away");
        assert_eq!(texts(lines.push(&said(&[(2, "an hour back")]), false)), ["an hour back"]);
    }
}
