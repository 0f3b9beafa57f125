/** Stateless nodes are upgraded and downgraded node by node. */
import { testRollingUpgrade } from './rolling-features.ts'

testRollingUpgrade('stateless')
