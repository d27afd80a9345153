import { expect, test } from 'bun:test'
import type { DiskFile } from '../../../../src/core/foundation/ports/index.ts'
import {
  type GroupCommitMember,
  GroupCommit,
  type GroupCommitRound,
} from '../../../../src/core/storage/volume/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { noopMeter } from '../log/log-rig.ts'

class RecordingCommitMember implements GroupCommitMember {
  readonly file: DiskFile
  folder = ''
  hasFolder = false
  opensFiles = false

  constructor(
    readonly name: string,
    disk: SimDisk,
    readonly story: string[],
  ) {
    this.file = disk.open(name, 'create')
  }

  get needsOwnSync(): boolean {
    return this.hasFolder
  }

  write(): void {
    this.story.push(`${this.name} writes`)
  }

  beginSync(round: GroupCommitRound): boolean {
    round.files.push(this.file)
    if (this.hasFolder) round.folders.add('')
    return true
  }

  onSynced(): void {
    this.story.push(`${this.name} synced`)
  }

  settle(): void {
    this.story.push(`${this.name} settles`)
  }

  abandon(): void {
    this.story.push(`${this.name} abandoned`)
  }
}

function rig() {
  const clock = new SimClock()
  const disk = new SimDisk(clock)
  const story: string[] = []
  const halts: string[] = []
  const commits = new GroupCommit(disk, clock, noopMeter, (why) => halts.push(why))
  const a = new RecordingCommitMember('a', disk, story)
  const b = new RecordingCommitMember('b', disk, story)
  disk.onCall = ({ kind, path }) => {
    if (kind === 'sync' || kind === 'sync-folder') story.push(`${kind} ${path}`)
  }
  return { clock, disk, story, halts, commits, a, b }
}

test('a group commit waits one event-loop tick for more writes, syncs all logs together and marks them all synced before any callback runs', () => {
  const { clock, commits, story, a, b } = rig()
  commits.add(a)
  commits.add(a)
  clock.yieldToEventLoop(() => commits.add(b))
  clock.run(commits.idle())
  expect(story).toEqual(['a writes', 'b writes', 'sync a b', 'a synced', 'b synced', 'a settles', 'b settles'])
})

test('a group commit syncs after four event-loop ticks even if new writes arrive in every tick', () => {
  const { clock, commits, story, a } = rig()
  let turns = 0
  const again = () => {
    if (turns++ >= 10) return
    commits.add(a)
    clock.yieldToEventLoop(again)
  }
  again()
  clock.run(commits.idle())
  expect(story.slice(0, 5)).toEqual(['a writes', 'a writes', 'a writes', 'a writes', 'sync a'])
})

test('data that arrives during a sync is written immediately and synced in the next round', () => {
  const { clock, commits, story, a, b } = rig()
  commits.add(a)
  clock.pass(0.1)
  commits.add(b)
  clock.pass(0.05)
  expect(story).toEqual(['a writes', 'sync a', 'b writes'])
  clock.run(commits.idle())
  expect(story.slice(3)).toEqual(['a synced', 'a settles', 'sync b', 'b synced', 'b settles'])
})

test('a group commit syncs the directory of a new file in the same round', () => {
  const { clock, commits, story, a } = rig()
  a.hasFolder = true
  commits.add(a)
  clock.run(commits.idle())
  expect(story).toEqual(['a writes', 'sync-folder ', 'sync a', 'a synced', 'a settles'])
})

/** Adds the partitions of one topic, each with a new file. */
function addNewPartitions({ commits, disk, story }: ReturnType<typeof rig>, count: number): void {
  for (let i = 0; i < count; i++)
    commits.add(
      Object.assign(new RecordingCommitMember(`p${i}`, disk, story), { folder: `wide/${i}`, hasFolder: true }),
    )
}

test('the new files of 200 partitions delay other topics by at most two short rounds', () => {
  const parts = rig()
  const { clock, commits, story, a, b } = parts
  addNewPartitions(parts, 200)
  clock.pass(0.1)
  commits.add(a)
  commits.add(Object.assign(b, { folder: 'other/0', hasFolder: true }))
  clock.run(commits.idle())
  const rounds = story.filter((line) => line.startsWith('sync ')).map((line) => line.split(' ').slice(1))
  expect(rounds[1]).toContainValues(['a', 'b'])
  expect(Math.max(...rounds.map(({ length }) => length))).toBe(17)
  expect(story.filter((line) => line.endsWith('synced'))).toHaveLength(202)
})

test('a failed sync also abandons the logs that wait for a later round', () => {
  const parts = rig()
  parts.disk.syncsUntilFailure = 1
  addNewPartitions(parts, 40)
  expect(() => parts.clock.run(parts.commits.idle())).toThrow('input/output error')
  expect(parts.story.filter((line) => line.endsWith('abandoned'))).toHaveLength(40)
})

test('after a failed sync, the group commit performs no further writes or syncs and acknowledges nothing', () => {
  const { clock, disk, commits, story, halts, a, b } = rig()
  disk.syncsUntilFailure = 1
  commits.add(a)
  clock.pass(0.1)
  commits.add(b)
  expect(() => clock.run(commits.idle())).toThrow('input/output error')
  expect(halts).toEqual(['an fsync failed'])
  const before = story.length
  commits.add(b)
  clock.runAll()
  expect(story.slice(before)).toEqual(['b abandoned'])
  expect(story.filter((line) => line.includes('synced'))).toEqual([])
  expect(() => clock.run(commits.syncNow([a.file], []))).toThrow('input/output error')
})

test('the caller of a failed sync does not resume in a process that has halted', () => {
  const { clock, disk, story, a } = rig()
  const commits = new GroupCommit(disk, clock, noopMeter, () => disk.die())
  disk.syncsUntilFailure = 1
  const synced = commits.syncNow([a.file], []).finally(() => story.push('resumed'))
  expect(() => clock.run(synced)).toThrow()
  expect([disk.isDead, story]).toEqual([true, ['sync a']])
})

test('writes that open files take turns by topic, eight in each round', () => {
  const { clock, disk, commits, story, a, b } = rig()
  for (let i = 0; i < 40; i++)
    commits.add(Object.assign(new RecordingCommitMember(`w${i}`, disk, story), { folder: `w/${i}`, opensFiles: true }))
  commits.add(a)
  commits.add(Object.assign(b, { folder: 'b/0', opensFiles: true }))
  clock.run(commits.idle())
  const rounds = story.filter((line) => line.startsWith('sync ')).map((line) => line.split(' ').slice(1))
  expect(rounds.map(({ length }) => length)).toEqual([9, 8, 8, 8, 8, 1])
  expect(['a', 'b'].map((name) => rounds.findIndex((round) => round.includes(name)))).toEqual([0, 1])
})
