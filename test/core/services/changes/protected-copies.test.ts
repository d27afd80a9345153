// Tests when a topic inherits `protected=data` from a topic whose dead letters or results it has.

import { expect, test } from 'bun:test'
import { CopySources, type TopicImage, type TopicReply } from '../../../../src/core/cluster/metadata/index.ts'
import type { TopicId } from '../../../../src/core/foundation/base/index.ts'
import type { Usage } from '../../../../src/core/services/changes/effect.ts'
import { ChangeService } from '../../../../src/core/services/changes/index.ts'

const topicOf = (name: string, config: object = {}): TopicImage => ({ id: name, name, config }) as TopicImage
const usageOf = (uses: object[], isComplete = true): Usage => ({ uses, isComplete }) as unknown as Usage
const ONLY_COPIES = usageOf([{ kind: 'dead-letters', topic: 'safe', hasOnlyCopies: true }])
const UNKNOWN = usageOf([], false)

/** The metadata says that `dead` has had dead letters of `safe`. Every survey has the result `usage`. */
function start(usage: Usage, protection = 'data'): ChangeService {
  const topics = [topicOf('safe', { protected: protection }), topicOf('plain'), topicOf('dead')]
  const entry = {
    kind: 'copy-sources-added',
    topicId: 'dead' as TopicId,
    copies: 'records',
    sources: ['plain', 'safe'],
  } as const
  const image = {
    topics: () => topics,
    topicNamed: (name: string) => topics.find((one) => one.name === name) ?? null,
    copySources: CopySources.empty.apply(entry),
  }
  const context = {
    image: () => image,
    commands: { register() {} },
    timers: { within() {} },
    isUpToDate() {},
    topicDefaults: { config: {} },
  }
  const changes = new ChangeService(context as unknown as ConstructorParameters<typeof ChangeService>[0])
  changes.survey.collect = async () => usage
  return changes
}

test.each<[string, 'trim' | 'purge', Usage, string | undefined]>([
  ['safe', 'purge', usageOf([]), 'purge'],
  ['dead', 'trim', ONLY_COPIES, 'weaken-copies'],
  ['dead', 'trim', UNKNOWN, 'weaken-copies'],
  ['dead', 'trim', usageOf([{ topic: 'safe' }, { topic: 'plain', hasOnlyCopies: true }]), undefined],
  ['plain', 'trim', ONLY_COPIES, undefined],
  ['plain', 'purge', ONLY_COPIES, 'weaken-copies'],
  ['plain', 'purge', UNKNOWN, undefined],
  ['missing', 'trim', UNKNOWN, undefined],
])('on %s, a %s with the usage %j is refused as %p', async (name, action, usage, refused) => {
  expect((await start(usage).checkProtection(name, action))?.action).toBe(refused as never)
  expect(await start(usage, 'on').checkProtection(name, action)).toBeNull()
})

test.each([
  ['retiring', {}, true],
  ['created', { retentionMs: 1 }, true],
  ['created', {}, false],
  ['altered', { retentionMs: 4 }, true],
  ['altered', { retentionMs: 5 }, false],
  ['deleted', {}, true],
  ['exists', { retentionMs: 1 }, false],
])('the reply %s with %j for the only copies is refused: %p', async (kind, config, isRefused) => {
  const reply = { kind, topic: topicOf('dead', config) } as TopicReply
  const refusal = await start(ONLY_COPIES).checkInheritedProtection(topicOf('dead', { retentionMs: 5 }), reply)
  expect(refusal !== null).toBe(isRefused)
})

test.each<[Usage, string | undefined]>([
  [usageOf([{ kind: 'results', topic: 'safe' }]), 'topic-protected'],
  [usageOf([{ kind: 'progress', topic: 'safe' }]), 'topic-protected'],
  [ONLY_COPIES, 'topic-protected'],
  [
    usageOf([
      { kind: 'results', topic: 'plain' },
      { kind: 'queue', topic: 'safe' },
    ]),
    undefined,
  ],
  [UNKNOWN, 'uses-unknown'],
])('the deletion of a topic with the usage %j is refused as %p', (usage, kind) => {
  expect(start(usage).checkCopies('dead', usage)?.kind).toBe(kind as never)
  expect(start(usage, 'on').checkCopies('dead', usage)).toBeNull()
})
