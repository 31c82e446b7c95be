//! Repairs response heads that break the syntax in ways that clients and other proxies tolerate (RFC 9112, section 5).

/// These decide where the response ends, so a line that has one of them must be exact.
const FRAMING: [&[u8]; 2] = [b"content-length", b"transfer-encoding"];
const FRAMING_NAME_MAX_BYTES: usize = FRAMING[1].len();
/// Bounds the work on a head, which is repeated after each read. It allows one folded line for every header.
const LINES_MAX: usize = 400;

/// The head at the start of `input` in strict syntax, and its length in `input`. `None` if it is incomplete.
///
/// Spaces before a colon and before the status are removed, and folded lines are joined. A header with a space inside
/// its name is left out. Every other fault stays, for the parser to reject.
pub(super) fn repair(input: &[u8]) -> Result<Option<(Vec<u8>, usize)>, &'static str> {
    let (mut lines, mut length) = (Vec::<Vec<u8>>::new(), 0);
    for (index, line) in input.split_inclusive(|byte| *byte == b'\n').enumerate() {
        if index == LINES_MAX {
            return Err("the response head has too many lines");
        }
        length += line.len();
        let Some(line) = line.strip_suffix(b"\n") else { break };
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if line.iter().any(|byte| byte.is_ascii_control() && *byte != b'\t') {
            return Err("a control character in the response head");
        }
        match (line.first(), &mut lines[..]) {
            (None, []) => {}
            (None, _) => return Ok(Some(([lines.join(&b"\r\n"[..]), b"\r\n\r\n".into()].concat(), length))),
            (Some(_), []) => lines.push(status_line(line)),
            (Some(b' ' | b'\t'), [_]) => return Err("the first header line is indented"),
            (Some(b' ' | b'\t'), [.., last]) => {
                let start = &last[..last.len().min(FRAMING_NAME_MAX_BYTES + 1)];
                require_no_framing(start.split(|byte| *byte == b':').next().unwrap_or_default())?;
                last.push(b' ');
                last.extend_from_slice(line.trim_ascii());
            }
            (Some(_), _) => lines.push(header_line(line)?),
        }
    }
    Ok(None)
}

fn status_line(line: &[u8]) -> Vec<u8> {
    let (version, rest) = line.split_at(line.iter().position(|byte| *byte == b' ').unwrap_or(line.len()));
    let spaces = rest.iter().take_while(|byte| **byte == b' ').count();
    [version, &rest[spaces.saturating_sub(1)..]].concat()
}

fn header_line(line: &[u8]) -> Result<Vec<u8>, &'static str> {
    let (name, rest) = line.split_at(line.iter().position(|byte| *byte == b':').ok_or("a header has no colon")?);
    let trimmed = name.trim_ascii_end();
    if trimmed.len() < name.len() {
        require_no_framing(trimmed)?;
    }
    // The proxy forwards no header of this name.
    let name = if trimmed.contains(&b' ') { b"Keep-Alive" } else { trimmed };
    Ok([name, rest].concat())
}

fn require_no_framing(name: &[u8]) -> Result<(), &'static str> {
    if FRAMING.iter().any(|framing| name.eq_ignore_ascii_case(framing)) {
        return Err("a malformed Content-Length or Transfer-Encoding line");
    }
    Ok(())
}
