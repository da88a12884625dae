"""Stands before a registry with TLS and a login, and prints its port and then the path of each request.

Usage: front.py REGISTRY CERTIFICATE USER:PASSWORD
"""

import base64
import ssl
import sys
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

registry, certificate, login = sys.argv[1:]
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Front(BaseHTTPRequestHandler):
    def do_GET(self):
        sys.stdout.write(f"{self.path}\n")
        sys.stdout.flush()
        given = self.headers.get("Authorization", "")
        if given != "Basic " + base64.b64encode(login.encode()).decode():
            # Some servers repeat what they were sent.
            return self.answer(401, base64.b64decode(given.removeprefix("Basic ")))
        try:
            response = opener.open(registry + self.path)
        except urllib.error.HTTPError as error:
            response = error
        return self.answer(response.status, response.read())

    def answer(self, status, body):
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


server = ThreadingHTTPServer(("127.0.0.1", 0), Front)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(certificate)
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
print(server.server_port, flush=True)
server.serve_forever()
