// Sends Kafka requests to the brokers of a golden folder.

import type { BrokerProcess } from '../../support/broker-process.ts'
import { firstError } from '../../support/kafka/transactions.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'
import { expectEventually } from './reading.ts'

/** Versions that every release with a Kafka listener serves. */
const VERSIONS = {
  InitProducerId: 4,
  Produce: 9,
  OffsetCommit: 8,
  AddPartitionsToTxn: 3,
  EndTxn: 3,
  IncrementalAlterConfigs: 1,
  DescribeConfigs: 4,
}

/** Sends a request to each broker in turn, until the leader or coordinator accepts it. */
export async function sendKafka(brokers: BrokerProcess[], api: keyof typeof VERSIONS, body, version = VERSIONS[api]) {
  let turn = 0
  let response
  const send = async () => {
    using client = WireClient.connect(kafkaPortOf(brokers[turn++ % brokers.length]))
    response = await client.send(api, body, version)
    return firstError(response)
  }
  await expectEventually(send, { errorCode: 0 })
  return response
}
