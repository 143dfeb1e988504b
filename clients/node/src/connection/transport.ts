// Opens TCP and TLS connections. A server is verified against the fingerprint in its URL, or else Node's trusted CAs.
import { createHash, X509Certificate } from "node:crypto";
import { once } from "node:events";
import net from "node:net";
import tls from "node:tls";
import { ignore, unlessAborted, within } from "../concurrency.js";
import type { Address } from "./addresses.js";
import { currentAuthorities } from "./authorities.js";

const RESPONSE_BYTES_MAX = 64 << 10;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/;

/** The server's identity could not be verified. */
export class Distrusted extends Error {}

/** What ends an attempt to connect. */
export interface Limits {
  /** The timeout of each step. */
  milliseconds: number;
  signal?: AbortSignal;
}

const late = (): Error => new Error("no answer in time");

/** Whether an HTTP response says that the server, or a proxy before it, may serve the request later. */
export function isOverloaded(response: string): boolean {
  return /^HTTP\S* (?:429|50[234])/.test(response);
}

/** Sends an HTTP request, and reads until the response matches `end` or the connection closes. */
export function exchange(socket: net.Socket, request: string, end: RegExp, limits: Limits): Promise<string> {
  const response = new Promise<string>((resolve, reject) => {
    let text = "";
    const finish = (): void => {
      socket.pause().off("data", read).off("close", finish);
      if (text) {
        resolve(text);
      } else {
        reject(socket.errored ?? new Error("it has closed the connection"));
      }
    };
    const read = (chunk: Buffer): void => {
      text += chunk.toString("latin1");
      if (end.test(text) || text.length > RESPONSE_BYTES_MAX) {
        finish();
      }
    };
    socket.on("data", read).on("close", finish).write(request, "latin1");
  });
  return within(unlessAborted(response, [limits.signal]), limits.milliseconds, late);
}

async function established<S extends net.Socket>(socket: S, event: string, limits: Limits): Promise<S> {
  // A failure also closes the socket, and is reported then.
  socket.on("error", ignore);
  try {
    await within(unlessAborted(once(socket, event), [limits.signal]), limits.milliseconds, late);
    return socket.setNoDelay();
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** The caller has to check `authorized` before it sends a secret. */
function handshake(address: Address, options: tls.ConnectionOptions, limits: Limits): Promise<tls.TLSSocket> {
  const { host, port } = address;
  const servername = net.isIP(host) ? undefined : host;
  const socket = tls.connect({ ...options, host, port, servername, rejectUnauthorized: false });
  return established(socket, "secureConnect", limits);
}

export class Transport {
  #pinned: tls.ConnectionOptions | undefined;

  constructor(private readonly fingerprint: string) {}

  async connect(address: Address, limits: Limits): Promise<net.Socket> {
    if (!address.isSecure) {
      return established(net.connect(address.port, address.host), "connect", limits);
    }
    if (this.fingerprint && !this.#pinned) {
      const secureContext = tls.createSecureContext({ ca: await this.#fetchAuthority(address, limits) });
      // This CA signs for its own servers alone, so their names do not matter.
      this.#pinned = { secureContext, checkServerIdentity: ignore };
    }
    const socket = await handshake(address, this.#pinned ?? currentAuthorities(), limits);
    if (!socket.authorized) {
      socket.destroy();
      // The fingerprint names only the key, so the server may have another certificate for it by now.
      this.#pinned = undefined;
      throw new Distrusted(`its certificate cannot be verified: ${String(socket.authorizationError)}`);
    }
    return socket;
  }

  async #fetchAuthority(address: Address, limits: Limits): Promise<string> {
    const socket = await handshake(address, {}, limits);
    const request = "GET /ca.pem HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    const response = await exchange(socket, request, CERTIFICATE, limits).finally(() => socket.destroy());
    if (isOverloaded(response)) {
      throw new Error("it takes no more connections for now");
    }
    const authority = CERTIFICATE.exec(response)?.[0] ?? "";
    const found = fingerprintOf(authority);
    if (found !== this.fingerprint) {
      const causes = "it is another server, or the connection is intercepted";
      throw new Distrusted(`the server shows ${found}, and ${this.fingerprint} was expected; ${causes}`);
    }
    return authority;
  }
}

/** The SHA-256 of the public key, so that the certificate can be renewed under it. */
function fingerprintOf(certificate: string): string {
  try {
    const key = new X509Certificate(certificate).publicKey.export({ type: "spki", format: "der" });
    return `sha256:${createHash("sha256").update(key).digest("hex")}`;
  } catch (cause) {
    throw new Distrusted("the server has no CA certificate that the fingerprint in the URL could name", { cause });
  }
}
