// Lists the releases. This build opens the data of each, and is tested against the programs of the latest.

export interface Release {
  /** The version number, or the abbreviated commit of the first release, which had no number of its own. */
  readonly version: string
  /** The abbreviated commit, which names the release's golden folders. */
  readonly commit: string
  /** The highest feature level that the release supports. */
  readonly featureLevel: number
}

/** Every release, oldest first. */
export const RELEASES: readonly Release[] = [
  { version: 'fcada91', commit: 'fcada91', featureLevel: 0 },
  { version: '0.1.0', commit: '0bb7eb0c', featureLevel: 5 },
  { version: '0.2.0', commit: '9235546e', featureLevel: 6 },
  { version: '0.3.0', commit: '9edb2536', featureLevel: 7 },
  { version: '0.4.0', commit: '1d69dcf8', featureLevel: 8 },
  { version: '0.5.0', commit: 'd59f4b23', featureLevel: 9 },
  { version: '0.6.0', commit: 'c4ad3c0a', featureLevel: 10 },
  { version: '0.7.0', commit: '1639a9e7', featureLevel: 11 },
  { version: '0.8.0', commit: '0b648e7a', featureLevel: 12 },
  { version: '0.9.0', commit: 'dda860c1', featureLevel: 13 },
  { version: '0.10.0', commit: 'c2ab5760', featureLevel: 14 },
  { version: '0.11.0', commit: '62ea6ae6', featureLevel: 15 },
]

export const LATER_RELEASES = RELEASES.slice(1)
/** The only release whose programs this build supports, and from which a running cluster is upgraded. */
export const LATEST_RELEASE = RELEASES.at(-1)!
/** The newest release that cannot run in one cluster with this build. */
export const TOO_OLD_RELEASE = RELEASES.find(({ version }) => version === '0.10.0')!
