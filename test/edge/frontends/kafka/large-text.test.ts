// A large text value is prepared in steps before a Kafka fetch. It must arrive as a small one does.

import { expect, test } from 'bun:test'
import { FrontEndRig } from '../../operations/front-end-rig.ts'

test.each(['"$\\n"', '"[\\"$\\"]"', '"[$"', '["$"]'])('a fetch converts a large value %s like a small one', (json) => {
  const rig = new FrontEndRig().start()
  rig.http('PUT', 'topics/texts', { partitions: 1, config: { recordBytesMax: 4 << 20 } })
  const [small, large] = ['x', 'x'.repeat(2_200_000)].map((filler, offset) => {
    rig.http('POST', 'topics/texts/records', [{ value: JSON.parse(json.replace('$', filler)) }])
    const { value, headers } = rig.read('texts', offset).records[0]
    return { value: value!.replace(filler, '$').slice(0, 20), headers }
  })
  expect(large).toEqual(small)
})
