// Reads the contents of a golden folder through a broker that may still be starting.

import { expect } from 'bun:test'
import { type BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'

export interface Records {
  records: { value: unknown; receipt: string }[]
}

export const WITHIN_MS = 90_000

export async function readValues(broker: BrokerProcess, topic: string): Promise<unknown[]> {
  const { records } = await broker.call<Records>('GET', `/v1/topics/${topic}/records?from=earliest&isolation=committed`)
  return records.map(({ value }) => value)
}

/**
 * Polls until `actual` matches `expected`, because leaders and coordinators are not available immediately after a
 * start. Throws the last failure if the value never matches.
 */
export async function expectEventually(actual: () => Promise<unknown>, expected: object): Promise<void> {
  const check = async (): Promise<boolean> => {
    expect(await actual()).toMatchObject(expected)
    return true
  }
  await pollUntilTrue(Date.now() + WITHIN_MS, check).catch(check)
}
