// Tests that no request changes a topic on the basis of outdated metadata.

import { expect, spyOn, test } from 'bun:test'
import { uuidOfTopic } from '../../../../src/edge/frontends/kafka/protocol/identifiers.ts'
import { errorOf, KafkaRig } from './kafka-rig.ts'

const resources = [{ resourceType: 2, resourceName: 't', configs: [{ name: 'retention.ms', value: '60000' }] }]

test.each([
  ['DeleteTopics', { topics: [{ name: 't' }] }],
  ['CreatePartitions', { topics: [{ name: 't', count: 2 }] }],
  ['AlterConfigs', { resources }],
  ['IncrementalAlterConfigs', { resources }],
])('%s changes nothing until the broker has confirmed its metadata', (api, body) => {
  const rig = new KafkaRig().start().create('t')
  const before = rig.broker.image.topicNamed('t')
  const send = () => {
    const { responses, results } = rig.send(api, body)
    return errorOf((responses ?? results)[0])
  }
  spyOn(rig.broker.member, 'catchUp').mockResolvedValueOnce({ kind: 'no-controller' })
  expect(send()).toBe('REQUEST_TIMED_OUT')
  expect(rig.broker.image.topicNamed('t')).toEqual(before)
  expect(send()).toBeNull()
  expect(rig.broker.image.topicNamed('t')).not.toEqual(before)
})

test('a deletion by id spares a topic that takes the name while the request is on its way to the controller', () => {
  const rig = new KafkaRig().start().create('t')
  const { broker } = rig
  const topicId = uuidOfTopic(broker.image.topicNamed('t').id)
  const submit = broker.submit.bind(broker)
  broker.submit = async (command) => {
    await submit({ kind: 'delete-topic', name: 't' })
    await submit({ kind: 'create-topic', name: 't' })
    return submit(command)
  }
  const { responses } = rig.send('DeleteTopics', { topics: [{ name: null, topicId }] })
  expect(broker.image.topicNamed('t')).not.toBeNull()
  expect(errorOf(responses[0])).toBe('UNKNOWN_TOPIC_OR_PARTITION')
})
