"""An ACME server that rejects every order with 429, and suggests renewing every certificate at once.

Arguments: its address, certificate and key. It prints each request with its payload.
"""

import base64
import http.server
import json
import ssl
import sys

address, certificate, key = sys.argv[1:]
BASE = f"https://{address}:14000"
# The first order for a name has to wait one second, and later ones two hours.
seen = set()


class Handler(http.server.BaseHTTPRequestHandler):
    def reply(self, status, body, headers=()):
        data = json.dumps(body).encode()
        self.send_response(status)
        for name, value in [("Replay-Nonce", "bm9uY2U"), ("Content-Length", len(data)), *headers]:
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(data)

    def do_HEAD(self):
        self.reply(200, {})

    def do_GET(self):
        if self.path.startswith("/renewalInfo/"):
            window = {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00+01:00"}
            return self.reply(200, {"suggestedWindow": window}, [("Retry-After", 21600)])
        self.reply(200, {name: f"{BASE}/{name}" for name in ["newNonce", "newAccount", "newOrder", "renewalInfo"]})

    def do_POST(self):
        signed = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        payload = json.loads(base64.urlsafe_b64decode(signed["payload"] + "=="))
        print(self.path, json.dumps(payload), flush=True)
        if self.path == "/newAccount":
            return self.reply(201, {"status": "valid"}, [("Location", f"{BASE}/account")])
        name = payload["identifiers"][0]["value"]
        wait = 7200 if name in seen else 1
        seen.add(name)
        problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "busy", "status": 429}
        self.reply(429, problem, [("Retry-After", wait)])


server = http.server.ThreadingHTTPServer((address, 14000), Handler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(certificate, key)
server.socket = context.wrap_socket(server.socket, server_side=True)
print("listening", flush=True)
server.serve_forever()
