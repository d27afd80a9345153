/**
 * Thrown if the stored data was written by a newer version or does not have the expected identity. The broker must not
 * continue.
 */
export class StorageRefusal extends Error {
  constructor(
    readonly kind: 'newer-format' | 'identity-unreadable' | 'identity-missing' | 'foreign-cluster' | 'foreign-node',
    message: string,
  ) {
    super(message)
  }
}

/**
 * Advice that is appended to errors about an unusable data folder. It lists restoring a backup as the last option,
 * because a backup lacks the newest records.
 */
export const UNUSABLE_FOLDER_ADVICE =
  'if the cluster has other brokers, copy their data to an empty folder: naru rejoin --as-new. ' +
  'Restore a backup only if no other broker has the data, because records written since the backup are then lost'
