export {
  type Action,
  ACTIONS,
  ALL_GRANTS,
  CLUSTER_ACTIONS,
  type ClusterAction,
  type Grant,
  type GrantValidationError,
  validateGrants,
  GRANTS_MAX,
  GROUP_ACTIONS,
  type GroupAction,
  isGrantList,
  isActionIn,
  isClusterActionAllowed,
  isGroupActionAllowed,
  isAllowedOnAnyTopic,
  isTopicActionAllowed,
  GRANT_PATTERNS_MAX,
  matchesPattern,
  ticketTopicsOf,
  TOPIC_ACTIONS,
  type TopicAction,
} from './grant.ts'
export { formatGrants } from './grant-text.ts'
export { isQuota, type Quota, QUOTA_MAX } from './quota.ts'
export { KEY_ROLES, type KeyRoleName, type RoleResources } from './key-roles.ts'
export { isJobQueueRole, JOB_QUEUE_ROLES, jobQueueGrants } from './key-roles.ts'
