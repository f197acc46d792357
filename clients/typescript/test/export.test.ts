import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { createServer as createHttp2Server } from "node:http2";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";

import { long } from "./framework.js";
import { project } from "./project.js";

const PROGRAM = `import * as mobula from "mobula";
  const square = mobula.remote("square", (x) => x * x);
  await mobula.init({ numCpus: 1 });
  console.log(await mobula.get(square.remote(3)));
  await fetch(process.env.UNTIL_EXPORTED);`;

for (const protocol of ["grpc", "http/protobuf", "http/json"]) {
  const options = protocol === "http/protobuf" ? {} : long("each protocol starts a program with a node and a worker");
  test(`the variables alone export spans over ${protocol}`, options, async (t) => {
    let received = "";
    let release = () => {};
    // A process that exits waits only briefly for its last spans, so the program waits until they have arrived.
    const bothHaveExported = new Promise<void>((resolve) => {
      release = resolve;
    });
    const collect = async (request: AsyncIterable<Buffer>) => {
      const body = (await buffer(request)).toString("latin1");
      received += body;
      if (received.includes("run main.mjs#square") && received.includes("submit main.mjs#square")) release();
    };
    const http = createHttpServer(async (request, response) => {
      await (request.method === "GET" ? bothHaveExported : collect(request));
      response.setHeader("connection", "close").end();
    });
    const grpc = createHttp2Server(async (request, response) => {
      await collect(request);
      response.setHeader("content-type", "application/grpc");
      response.addTrailers({ "grpc-status": "0" });
      response.end(Buffer.alloc(5));
    });
    const [httpUrl, grpcUrl] = await Promise.all(
      [http, grpc].map(async (server) => {
        await once(server.listen(0, "127.0.0.1"), "listening");
        t.after(() => void server.close());
        return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      }),
    );
    const printed = await project(t, { "main.mjs": PROGRAM }).sh("node main.mjs", {
      OTEL_EXPORTER_OTLP_ENDPOINT: `${protocol === "grpc" ? grpcUrl : httpUrl}`,
      ...(protocol === "grpc" ? {} : { OTEL_EXPORTER_OTLP_PROTOCOL: protocol }),
      OTEL_BSP_SCHEDULE_DELAY: "100",
      OTEL_BSP_EXPORT_TIMEOUT: "600000",
      OTEL_EXPORTER_OTLP_TIMEOUT: "600000",
      UNTIL_EXPORTED: `${httpUrl}`,
    });
    assert.equal(printed, "9\n");
  });
}
