/** The requests of `tidelog tenant`. */

import { tenantLimits } from '../../cluster/state/record-schemas.ts'
import { toolApi } from '../../wire/internal/peer-api.ts'
import { array, bool, int16, int32, int64, nullableString, string, struct } from '../../wire/messages/schema.ts'

const outcome = { errorCode: int16, errorMessage: nullableString }

export const changeTenantApi = toolApi(
  20_230,
  'ChangeTenant',
  /** The fields of the metadata command. */
  { name: string, action: string, limits: tenantLimits, adopts: bool },
  outcome,
)

export const describeTenantsApi = toolApi(
  20_231,
  'DescribeTenants',
  { name: nullableString },
  {
    ...outcome,
    tenants: array(
      struct({
        name: string,
        limits: tenantLimits,
        partitions: int64,
        bytes: int64,
        users: int32,
        superUsers: array(string),
        /** Only if the request names the tenant. The figures are -1 for a node that does not respond. */
        nodes: array(struct({ nodeId: int32, connections: int32, produceRate: int64, consumeRate: int64 })),
      }),
    ),
  },
)
