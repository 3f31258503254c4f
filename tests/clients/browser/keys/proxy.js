// A reverse proxy between the browser and a member, with the faults of a network.
'use strict';

const { execFileSync } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const http = require('node:http');
const https = require('node:https');
const net = require('node:net');
const path = require('node:path');

function certificate(folder) {
  const [key, cert] = ['key.pem', 'cert.pem'].map((name) => path.join(folder, name));
  const kind = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes'];
  execFileSync('openssl', ['req', '-x509', ...kind, '-subj', '/CN=localhost', '-keyout', key, '-out', cert], { stdio: 'pipe' });
  return { key: fs.readFileSync(key), cert: fs.readFileSync(cert) };
}

class Proxy {
  /** The browser's ends of the open watch streams. */
  streams = new Set();
  /** Whether new watch streams are refused. */
  refusesStreams = false;
  /** Whether the member gets its own address as `Host`, as nginx sends it by default. */
  changesHost = false;
  /** The calls so far, as `{ name, body }`. */
  calls = [];
  #rules = [];
  #member;
  #patience;
  #server;

  constructor(member, patience) {
    this.#member = member;
    this.#patience = patience;
  }

  /** Listens, and returns the URL. Without `upgrades`, it drops the headers that ask for one, as nginx does by default. */
  async listen({ tls, upgrades }) {
    const serve = (request, response) => this.#serve(request, response).catch(() => response.destroy());
    this.#server = tls ? https.createServer(certificate(this.#member.folder), serve) : http.createServer(serve);
    this.#server.keepAliveTimeout = 0;
    if (upgrades) this.#server.on('upgrade', (request, socket) => this.#upgrade(request, socket));
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `${tls ? 'https' : 'http'}://127.0.0.1:${this.#server.address().port}/`;
  }

  /**
   * Hands each call that `matches(name, body)` to `handle(forward)`, until the returned function is called. The
   * handler returns the answer as `{ status, body }`, or null to break the connection.
   */
  intercept(matches, handle) {
    const rule = { matches, handle };
    this.#rules.push(rule);
    return () => {
      this.#rules = this.#rules.filter((other) => other !== rule);
    };
  }

  /** Lets the member answer the next such call. Resolves then to a function that passes the answer on. */
  hold(matches) {
    return new Promise((held, missed) => {
      setTimeout(() => missed(new Error('the page has not made the call')), this.#patience).unref();
      const end = this.intercept(matches, async (forward) => {
        end();
        const answer = await forward();
        await new Promise((release) => held(release));
        return answer;
      });
    });
  }

  cutStreams() {
    for (const stream of this.streams) stream.destroy();
  }

  /** Lets the open websockets pass nothing more, and leaves them open. */
  muteStreams() {
    for (const stream of this.streams) stream.cork();
  }

  close() {
    this.cutStreams();
    this.#server?.closeAllConnections();
    this.#server?.close();
  }

  #headersOf({ headers }) {
    return this.changesHost ? { ...headers, host: this.#member.address } : headers;
  }

  #track(stream) {
    this.streams.add(stream);
    stream.on('close', () => this.streams.delete(stream));
  }

  async #serve(request, response) {
    const body = Buffer.concat(await request.toArray());
    const name = request.url.replace(/^\/(v3\/)?/, '');
    const headers = { ...this.#headersOf(request), connection: 'close' };
    delete headers.upgrade;
    const ask = async () => {
      const upstream = http.request(`http://${this.#member.address}${request.url}`, { method: request.method, headers });
      if (name === 'watch') response.on('close', () => upstream.destroy());
      const [answer] = await once(upstream.on('error', () => {}).end(body), 'response');
      delete answer.headers.connection;
      return answer;
    };
    this.calls.push({ name, body: String(body) });
    if (name === 'watch') this.#track(response);
    if (name === 'watch' && this.refusesStreams) return response.writeHead(502).end();
    const rule = this.#rules.find(({ matches }) => matches(name, String(body)));
    if (!rule) {
      const answer = await ask();
      // As nginx does by default, it passes on no part of a short stream, unless the member asks for that.
      if (name === 'watch' && answer.statusCode === 200 && answer.headers['x-accel-buffering'] !== 'no') return answer.on('error', () => {});
      return answer.on('error', () => response.destroy()).pipe(response.writeHead(answer.statusCode, answer.headers));
    }
    const answer = await rule.handle(async () => {
      const real = await ask();
      return { status: real.statusCode, body: Buffer.concat(await real.toArray()) };
    });
    if (!answer) return response.destroy();
    return response.writeHead(answer.status, { 'content-type': 'application/json' }).end(answer.body);
  }

  #upgrade(request, socket) {
    socket.on('error', () => {});
    if (this.refusesStreams) return socket.end('HTTP/1.1 502 Bad Gateway\r\n\r\n');
    this.#track(socket);
    const [host, port] = this.#member.address.split(':');
    const upstream = net.connect(Number(port), host).on('error', () => {});
    const headers = Object.entries(this.#headersOf(request)).map(([name, value]) => `${name}: ${value}\r\n`);
    upstream.write(`GET ${request.url} HTTP/1.1\r\n${headers.join('')}\r\n`);
    upstream.on('close', () => socket.destroy());
    socket.on('close', () => upstream.destroy());
    return socket.pipe(upstream).pipe(socket);
  }
}

module.exports = { Proxy };
