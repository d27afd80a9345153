// A small tmpfs volume for full-disk tests. Mounting it requires root.

import { rmSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createScratchFolder } from './broker-process.ts'

export class SmallVolume {
  readonly folder: string
  /** False if the volume could not be mounted on this host. */
  readonly isMounted: boolean
  readonly #remove: () => void

  constructor(bytes: number, inodes?: number) {
    const { folder, remove } = createScratchFolder('volume')
    this.folder = folder
    this.#remove = remove
    const command = [
      'mount',
      '-t',
      'tmpfs',
      '-o',
      `size=${bytes}${inodes === undefined ? '' : `,nr_inodes=${inodes}`}`,
      'tmpfs',
      folder,
    ]
    this.isMounted =
      process.platform === 'linux' &&
      Bun.which('mount') !== null &&
      Bun.spawnSync(command, { stderr: 'ignore' }).exitCode === 0
  }

  /** The number of free blocks on the volume. */
  get freeBlocks(): number {
    return statfsSync(this.folder).bavail
  }

  /** Writes a ballast file that uses all free space except `leaveBytes`, even while a broker is using the volume. */
  fill(leaveBytes = 0): void {
    writeFileSync(this.#ballast, Buffer.alloc(this.freeBlocks * statfsSync(this.folder).bsize - leaveBytes))
  }

  /** Removes the ballast file that `fill` wrote. */
  free(): void {
    rmSync(this.#ballast)
  }

  end(): void {
    if (this.isMounted) Bun.spawnSync(['umount', this.folder])
    this.#remove()
  }

  get #ballast(): string {
    return join(this.folder, 'ballast')
  }
}
