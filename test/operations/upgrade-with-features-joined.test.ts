/** Three founders and a node that has joined are upgraded and downgraded node by node. */
import { testRollingUpgrade } from './rolling-features.ts'

testRollingUpgrade('joined')
