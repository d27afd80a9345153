// A simulated broker with an archive, its HTTP and SQS front ends, a Kafka listener and a health monitor.

import type { Grant } from '../../../src/core/foundation/access/index.ts'
import { NO_PUSH_SENDER } from '../../../src/core/foundation/ports/index.ts'
import { AuthenticatedCaller, RequestAuthenticator } from '../../../src/edge/auth/index.ts'
import { cachingCronEvaluator } from '../../../src/edge/host/index.ts'
import { createPush, createTestApp, withContentLength } from '../../conformance/target.ts'
import { SimArchive } from '../../sim/archive.ts'
import { KafkaRig } from '../frontends/kafka/kafka-rig.ts'

export class FrontEndRig extends KafkaRig {
  #served!: ReturnType<typeof createTestApp>

  constructor() {
    const archive = new SimArchive(() => this.clock)
    super({
      settings: { archive: { archive, cacheBytes: 1 << 20 } },
      cronTimes: cachingCronEvaluator,
      pushSender: { ...NO_PUSH_SENDER, check: () => Promise.resolve(null) },
    })
  }

  override start(): this {
    return super.start().serve()
  }

  /** With `grants`, the following requests come from a key that has them. */
  serve(grants?: Grant[]): this {
    const { broker, clock } = this
    const gate = new RequestAuthenticator(broker, clock, null)
    if (grants !== undefined) gate.authenticate = () => AuthenticatedCaller.fixed('key:narrow', grants, false)
    this.#served = createTestApp(broker, gate, { push: createPush(broker, gate, { clock }) })
    this.#served.monitor.end()
    return this
  }

  /** Returns the JSON of the response, with the field `ok`. A path without a leading slash is below /v1. */
  http(method: string, path: string, body?: unknown, headers: Record<string, string> = {}) {
    const init = withContentLength({
      method,
      body: JSON.stringify(body),
      headers: { 'content-type': 'application/json', ...headers },
    })
    const send = async () => {
      const response = await this.#served.app.fetch(new Request(new URL(path, 'http://localhost/v1/'), init))
      return { ...JSON.parse((await response.text()) || '{}'), ok: response.ok }
    }
    return this.run(send())
  }

  sqs(action: string, body: object) {
    return this.http('POST', '/', body, {
      'content-type': 'application/x-amz-json-1.0',
      'x-amz-target': `AmazonSQS.${action}`,
    })
  }
}
