"""An HTTP server on port 8000 that behaves as its argument says. Port 8001 always passes a TCP health check."""
import socket
import struct
import sys
import threading

MODE = sys.argv[1]


def serve(port, handle):
    listener = socket.create_server(("", port), backlog=512)
    while True:
        connection, _ = listener.accept()
        with connection:
            try:
                handle(connection)
            except OSError:
                pass


def answer(connection):
    connection.settimeout(1)
    connection.recv(4096)
    if MODE == "reset":
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        return
    status = 500 if MODE == "error" else 200
    connection.sendall(f"HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {len(MODE)}\r\n\r\n{MODE}".encode())


threading.Thread(target=serve, args=(8001, lambda connection: None), daemon=True).start()
serve(8000, answer)
