// Uses a node through the generated types. The test writes node.ts.
import createClient from "openapi-fetch";
import { baseUrl } from "./node.js";
import type { paths } from "./peercron.js";

const client = createClient<paths>({ baseUrl });

async function must<T>(request: Promise<{ data?: T; error?: { detail: string } }>): Promise<T> {
  const { data, error } = await request;
  if (data === undefined) throw new Error(error?.detail);
  return data;
}

const job = { path: { name: "greet" } };
const saved = await must(
  client.PUT("/v1/jobs/{name}", {
    params: job,
    body: { shell: "echo $WORD $PEERCRON_PARAM_WHO", schedule: "0 2 29 2 *", env: { WORD: "hello" } },
  }),
);
console.log("job", saved.key);
const { id } = await must(client.POST("/v1/jobs/{name}:run", { params: job, body: { params: { who: "world" } } }));
for (let tries = 0; tries < 600; tries++) {
  const run = await must(client.GET("/v1/runs/{id}", { params: { path: { id } } }));
  if (run.finished_at) {
    console.log("run", run.state, run.output_tail?.trim());
    break;
  }
  await new Promise((resume) => setTimeout(resume, 100));
}

const params = { path: { namespace: "default", name: "mail" } };
const acquire = (owner: string) =>
  client.POST("/v1/locks/{namespace}/{name}:acquire", { params, body: { owner, ttl: "5m" } });
const { token } = await must(acquire("a"));
console.log("second owner", (await acquire("b")).error?.code);
const released = await must(client.POST("/v1/locks/{namespace}/{name}:release", { params, body: { token } }));
console.log("released", released.lock);

await must(client.POST("/v1/queues/{namespace}/{name}/items", { params, body: { payload: { to: "ada" } } }));
const delivery = await must(client.POST("/v1/queues/{namespace}/{name}:receive", { params, body: {} }));
console.log("received", JSON.stringify(delivery.items[0].payload));
await must(client.POST("/v1/queues/{namespace}/{name}:ack", { params, body: { token: delivery.token ?? 0 } }));
console.log("left", (await must(client.GET("/v1/queues/{namespace}/{name}", { params }))).items);

export function mistakes() {
  // @ts-expect-error: a command is text
  client.PUT("/v1/jobs/{name}", { params: job, body: { shell: 1 } });
  // @ts-expect-error: a lock needs its owner
  client.POST("/v1/locks/{namespace}/{name}:acquire", { params, body: {} });
}
