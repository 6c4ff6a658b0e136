/** The TLS settings for a broker's address. */

import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { type ChannelCredentials, credentials } from "@grpc/grpc-js";

/** The contents of PEM files. */
export interface TlsOptions {
  /** The default is MQ_CA, or else Node's own certificate authorities. */
  ca?: string | Buffer;
  /** A client certificate and its private key, for mutual TLS. */
  cert?: string | Buffer;
  key?: string | Buffer;
}

export function security(address: string, tls: TlsOptions | undefined, caFile: string | undefined): ChannelCredentials {
  if (tls === undefined && caFile === undefined) return credentials.createInsecure();

  const ca = pem(tls?.ca ?? (caFile === undefined ? undefined : readFileSync(caFile)), "CERTIFICATE");
  const key = pem(tls?.key, "PRIVATE KEY");
  const cert = pem(tls?.cert, "CERTIFICATE");
  const host = address.slice(0, address.lastIndexOf(":")).replace(/[[\]]/g, "");
  if (isIP(host) === 0) return credentials.createSsl(ca, key, cert);

  const secure = credentials.createSsl(ca, key, cert, { checkServerIdentity: (_, peer) => checkAddress(host, peer.raw) });
  return withoutServerName(secure);
}

function pem(content: string | Buffer | undefined, label: string): Buffer | null {
  if (content !== undefined && !content.includes(`${label}-----`)) {
    throw new TypeError(`expected a ${label.toLowerCase()} in PEM format; pass the content of its file, not the path`);
  }
  return content === undefined ? null : Buffer.from(content);
}

function checkAddress(ip: string, encodedCertificate: Buffer): Error | undefined {
  const certificate = new X509Certificate(encodedCertificate);
  if (certificate.checkIP(ip) !== undefined) return undefined;
  return new Error(`the broker's certificate is not valid for ${ip}, but for ${certificate.subjectAltName ?? "no address"}`);
}

/** grpc-js has no option for this. It sends its target as the server name, and Node.js 26 refuses an IP address there. */
function withoutServerName(secure: ChannelCredentials): ChannelCredentials {
  const createConnector = secure._createSecureConnector.bind(secure);
  secure._createSecureConnector = (target, ...rest) => createConnector({ ...target, path: "" }, ...rest);
  return secure;
}
