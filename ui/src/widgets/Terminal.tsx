// A command in a container, on the exec WebSocket. The first byte of each message is its type.

import { FitAddon } from "@xterm/addon-fit";
import { Terminal as Xterm } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import { useEffect, useRef } from "react";
import { openSocket } from "../api/client";
import { themeValue } from "../util/theme";
import { path } from "../util/url";
import { withStrictDocument } from "./strictDocument";

const [STDIN, STDOUT, STDERR, EXIT, RESIZE, ERROR] = [0, 1, 2, 3, 4, 5];
/** Well below the server's limit for one message. */
const INPUT_CHUNK_BYTES = 32 * 1024;
const SHELL = ["sh", "-c", "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh"];

interface Props {
  container: string;
  /** Receives the reason. It must not change between renders. */
  onEnd: (reason: string) => void;
}

function connect(terminal: Xterm, { container, onEnd }: Props): () => void {
  const socket = openSocket(path`/v1/containers/${container}/exec`, {
    argv: SHELL,
    rows: terminal.rows,
    columns: terminal.cols,
  });
  let reason =
    "The shell could not be opened. The container must be running, and a shell in a container with host access needs the role member.";
  const send = (type: number, data: ArrayLike<number>) => {
    if (socket.readyState === WebSocket.OPEN) socket.send(Uint8Array.of(type, ...Array.from(data)));
  };
  const sendSize = ({ rows, cols }: { rows: number; cols: number }) =>
    send(RESIZE, [rows >> 8, rows & 255, cols >> 8, cols & 255]);
  socket.onopen = () => {
    reason = "The connection was lost.";
    sendSize(terminal);
    terminal.focus();
  };
  socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
    const [type, body] = [new Uint8Array(data)[0], new Uint8Array(data, 1)];
    if (type === STDOUT || type === STDERR) terminal.write(body);
    else if (type === EXIT) reason = `The shell exited with code ${new DataView(data).getInt32(1)}.`;
    else if (type === ERROR) reason = new TextDecoder().decode(body);
  };
  socket.onclose = () => onEnd(reason);
  terminal.onResize(sendSize);
  terminal.onData((text) => {
    const input = new TextEncoder().encode(text);
    for (let at = 0; at < input.length; at += INPUT_CHUNK_BYTES)
      send(STDIN, input.subarray(at, at + INPUT_CHUNK_BYTES));
  });
  return () => {
    socket.onclose = socket.onmessage = null;
    socket.close();
  };
}

export default function Terminal({ container, onEnd }: Props) {
  const screen = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const parent = screen.current!;
    const terminal = new Xterm({
      fontFamily: themeValue("--mono"),
      fontSize: 13,
      cursorBlink: true,
      scrollback: 5000,
      theme: {
        background: "#00000000",
        foreground: themeValue("--console-text"),
        cursorAccent: themeValue("--console-bg"),
      },
      allowTransparency: true,
      // Output must not create links.
      linkHandler: { activate: () => undefined },
    });
    // The shell needs Tab, so Shift+Tab is the way out for keyboard users.
    terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
    const fit = new FitAddon();
    terminal.loadAddon(fit);
    const release = withStrictDocument(() => terminal.open(parent));
    fit.fit();
    const resizes = new ResizeObserver(() => fit.fit());
    resizes.observe(parent);
    const disconnect = connect(terminal, { container, onEnd });
    return () => {
      disconnect();
      resizes.disconnect();
      terminal.dispose();
      release();
    };
  }, [container, onEnd]);
  return (
    <div className="console">
      <div ref={screen} className="screen" />
    </div>
  );
}
