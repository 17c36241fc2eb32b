/** What the roles of admins cover. The API decides; pages leave out what it would refuse. */

export const OPERATOR_ROLES = ['owner', 'developer', 'support', 'viewer'] as const;
export type OperatorRole = (typeof OPERATOR_ROLES)[number];

/** A part of the cluster that roles differ in. */
export type Area =
  | 'collections'
  | 'documents'
  | 'functions'
  /** `read` lists the definitions. Running any script requires `write`. */
  | 'sql'
  | 'files'
  | 'realtime'
  | 'users'
  | 'admins'
  | 'audit'
  | 'cluster'
  /** Keys, backups, and settings of the whole cluster. */
  | 'settings';

export type Access = 'none' | 'read' | 'write';

const COVERED: Record<Exclude<OperatorRole, 'owner'>, Partial<Record<Area, Access>>> = {
  developer: {
    collections: 'write',
    documents: 'write',
    functions: 'write',
    sql: 'write',
    files: 'write',
    realtime: 'write',
    cluster: 'read',
  },
  support: { users: 'write', documents: 'read', sql: 'read', audit: 'read', cluster: 'read' },
  viewer: { functions: 'read', sql: 'read', audit: 'read', cluster: 'read' },
};

/** What a role may do in an area. Without a role, as with a service key, that is everything. */
export function accessOf(role: OperatorRole | undefined, area: Area): Access {
  if (role === undefined || role === 'owner') return 'write';
  // A newer node may have roles that this page does not know.
  return COVERED[role]?.[area] ?? 'none';
}
