import { expect, test } from 'bun:test'
import { resolveConfig } from '../../src/edge/config.ts'
import { advertisedAddress, resolveNodeId, seedAddresses } from '../../src/edge/node/cluster-address.ts'

const NO_CLUSTER = { advertise: '', host: '0.0.0.0', seeds: [], join: [], tlsCert: '' }

test.each([
  ['naru-0', 1],
  ['naru-2', 3],
  ['my-naru-10.naru.default.svc', 11],
])('with "--node-id hostname", the host name %s yields broker id %d', (hostname, nodeId) => {
  expect(resolveNodeId({ nodeId: 'hostname' }, hostname)).toBe(nodeId)
})

test.each(['naru', 'naru2', 'naru.rack-2'])('--node-id hostname rejects host %s', (hostname) => {
  expect(() => resolveNodeId({ nodeId: 'hostname' }, hostname)).toThrow(
    `The host name of this machine is "${hostname}"`,
  )
})

test('seed addresses are normalised, so that equal lists compare equal', () => {
  const seeds = ['A:7070', ' b:7070', 'http://a:7070/']
  expect(seedAddresses({ ...NO_CLUSTER, seeds })).toEqual(['http://a:7070', 'http://b:7070'])
  expect(() => seedAddresses({ ...NO_CLUSTER, seeds: ['a:port'] })).toThrow('--seeds: "a:port" is not host:port')
})

test('a broker that listens on all interfaces advertises the seed address that matches its host name and port', () => {
  const config = { ...NO_CLUSTER, seeds: ['naru-0.naru:7070', 'naru-1.naru:7070', 'naru-1.naru:7071'] }
  expect(advertisedAddress(config, 'http://0.0.0.0:7070', 'naru-1')).toBe('http://naru-1.naru:7070')
  expect(() => advertisedAddress(config, 'http://0.0.0.0:7070', 'naru-3')).toThrow('--advertise')
})

test('--seeds is rejected without --cluster-secret-file or together with --join', () => {
  expect(resolveConfig({ seeds: 'a:1', nodeId: 'hostname' }, {}, {})).toEqual({
    kind: 'invalid',
    problems: ['--seeds requires --cluster-secret-file'],
  })
  expect(resolveConfig({ seeds: 'a:1', join: 'b:1', clusterSecretFile: 's' }, {}, {})).toEqual({
    kind: 'invalid',
    problems: ['--seeds and --join cannot be combined'],
  })
})
