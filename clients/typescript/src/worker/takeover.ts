import { createHash } from "node:crypto";
import { once } from "node:events";
import { Socket } from "node:net";

import { ROLE_VARIABLES, ROLE_VERSION } from "../role.js";

/** The role in which this process was started: the Go package internal/takeover states the contract. */
export interface Role {
  readonly socket: Socket;
  /** Proves to the node that a session comes from this process. */
  readonly secret: Uint8Array;
  readonly worker: Uint8Array;
}

interface Message {
  readonly version: number;
  readonly kind: string;
  readonly secret: string;
  readonly worker: string;
}

/** Takes over the role of a worker. It comes before any code of the user, which must not see what names the role. */
export async function takeOver(): Promise<Role> {
  const [kind, number, proof] = ROLE_VARIABLES.map((name) => {
    const value = process.env[name];
    delete process.env[name];
    return value;
  });
  if (kind !== "worker" || !number || !proof)
    throw new Error("this module is for processes that a Mobula node starts; import mobula instead");
  const socket = new Socket({ fd: Number(number), readable: true, writable: true });
  const message = JSON.parse((await read(socket, (await read(socket, 4)).readUInt32BE())).toString()) as Message;
  const secret = Buffer.from(message.secret, "hex");
  if (createHash("sha256").update(secret).digest("hex") !== proof)
    throw new Error("the secret on the descriptor is not the one that the environment promises");
  if (message.version !== ROLE_VERSION || message.kind !== kind) {
    const reason = Buffer.from(
      `the node speaks version ${message.version} of roles, and this package ${ROLE_VERSION}: use the same release of both`,
    );
    const head = Buffer.from([2, 0, 0, 0, 0]);
    head.writeUInt32BE(reason.length, 1);
    await new Promise((resolve) => socket.write(Buffer.concat([head, reason]), resolve));
    throw new Error(reason.toString());
  }
  socket.write(Buffer.from([1]));
  return { socket, secret, worker: Buffer.from(message.worker, "hex") };
}

/** Reads exactly so many bytes. */
async function read(socket: Socket, size: number): Promise<Buffer> {
  for (;;) {
    const part = socket.read(size) as Buffer | null;
    if (part?.length === size) return part;
    if (part || socket.readableEnded) throw new Error("the node closed the connection");
    await once(socket, "readable");
  }
}
