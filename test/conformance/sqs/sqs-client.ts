// A minimal client for the JSON protocol of the SQS API. It signs with the entire API key, as an SDK does.

import { expect } from 'bun:test'
import { createHmac, hash } from 'node:crypto'
import { sendRequest, type TestResponse } from '../client.ts'
import type { ConformanceTarget } from '../target.ts'

type Result = Record<string, ReturnType<typeof JSON.parse>>

export function signHeaders(
  key: string,
  headers: Record<string, string>,
  body: string,
  nowMs = Date.now(),
  path = '/',
) {
  const time = new Date(nowMs).toISOString().replace(/[-:]|\.\d+/g, '')
  const signed = Object.entries({ ...headers, host: 'localhost', 'x-amz-date': time }).sort(([a], [b]) =>
    a < b ? -1 : 1,
  )
  const names = signed.map(([name]) => name).join(';')
  const request = ['POST', path, '', ...signed.map((pair) => pair.join(':')), '', names, hash('sha256', body)].join(
    '\n',
  )
  const scope = `${time.slice(0, 8)}/eu-west-1/sqs/aws4_request`
  const signature = [...scope.split('/'), ['AWS4-HMAC-SHA256', time, scope, hash('sha256', request)].join('\n')]
    .reduce((secret, text) => createHmac('sha256', secret).update(text).digest(), Buffer.from(`AWS4${key}`))
    .toHex()
  const authorization = `AWS4-HMAC-SHA256 Credential=${key.split('_')[1]}/${scope}, SignedHeaders=${names}, Signature=${signature}`
  return { ...Object.fromEntries(signed), authorization }
}

export type SqsTestQueue = Awaited<ReturnType<SqsTestClient['createQueue']>>

let queueCount = 0

export class SqsTestClient {
  readonly #target: () => ConformanceTarget
  readonly #key: string | null

  constructor(target: () => ConformanceTarget, key: string | null = null) {
    this.#target = target
    this.#key = key
  }

  request(action: string, parameters: object, more: Record<string, string> = {}): Promise<TestResponse> {
    const body = JSON.stringify(parameters)
    const plain = { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}`, ...more }
    return sendRequest(this.#target(), 'POST', '/', {
      headers: this.#key === null ? plain : signHeaders(this.#key, plain, body),
      body,
    })
  }

  async call(action: string, parameters: object): Promise<Result> {
    const { status, text, json } = await this.request(action, parameters)
    expect([action, status, text]).toEqual([action, 200, text])
    return json
  }

  /** Returns the type of the request's error, or null if it succeeds. */
  async errorOf(action: string, parameters: object): Promise<string | null> {
    return ((await this.request(action, parameters)).json['__type'] as string | undefined)?.split('#')[1] ?? null
  }

  async createQueue(Attributes: Record<string, string> = {}) {
    const name = `sqs-${queueCount++}${Attributes['FifoQueue'] === 'true' ? '.fifo' : ''}`
    const { QueueUrl } = await this.call('CreateQueue', { QueueName: name, Attributes })
    const call = (action: string, parameters: object = {}) => this.call(action, { QueueUrl, ...parameters })
    const all = { MaxNumberOfMessages: 10, AttributeNames: ['All'], MessageAttributeNames: ['All'] }
    return {
      name,
      url: QueueUrl as string,
      arn: `arn:aws:sqs:us-east-1:000000000000:${name}`,
      call,
      errorOf: (action: string, parameters: object = {}) => this.errorOf(action, { QueueUrl, ...parameters }),
      receive: async (parameters: object = {}): Promise<Result[]> =>
        (await call('ReceiveMessage', { ...all, ...parameters }))['Messages'] ?? [],
      /** Deletes up to ten messages, or changes their visibility if one is given. */
      async settle(messages: readonly Result[], VisibilityTimeout?: number): Promise<void> {
        const Entries = messages.map(({ ReceiptHandle }, i) => ({ Id: `${i}`, ReceiptHandle, VisibilityTimeout }))
        const action = VisibilityTimeout === undefined ? 'DeleteMessageBatch' : 'ChangeMessageVisibilityBatch'
        expect((await call(action, { Entries }))['Failed']).toEqual([])
      },
      attributes: async (): Promise<Result> =>
        (await call('GetQueueAttributes', { AttributeNames: ['All'] }))['Attributes'],
    }
  }
}
