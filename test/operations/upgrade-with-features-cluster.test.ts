/** Three founders are upgraded and downgraded node by node. */
import { testRollingUpgrade } from './rolling-features.ts'

testRollingUpgrade('cluster')
