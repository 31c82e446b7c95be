"""`serve PEM`: a TLS server, which is slow in replica 2. `ask ADDRESS`: prints how many of 60 requests a slow one answered."""
import socket
import ssl
import sys
import threading
import time


def answer(context, connection):
    is_slow = socket.gethostname().endswith("-2")
    try:
        with context.wrap_socket(connection, server_side=True) as stream:
            stream.recv(4096)
            time.sleep(0.4 if is_slow else 0.02)
            stream.sendall(b"1" * 100 if is_slow else b"0" * 100)
    except OSError:
        pass


def serve(pem):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    listener = socket.create_server(("", 443))
    while True:
        connection, _ = listener.accept()
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threading.Thread(target=answer, args=(context, connection)).start()


def ask(context, address):
    """One request at a time, so that only the response time can show the slow replica."""
    with socket.create_connection((address, 443), timeout=5) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with context.wrap_socket(connection, server_hostname="web.test") as stream:
            stream.sendall(b"x" * 100)
            return int(stream.recv(1))


if sys.argv[1] == "serve":
    serve(sys.argv[2])
else:
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    print(sum(ask(client, sys.argv[2]) for _ in range(60)))
