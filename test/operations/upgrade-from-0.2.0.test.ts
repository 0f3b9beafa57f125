/** Rolling upgrades from release 0.2.0, and downgrades to it. */
import { describeUpgradeUnderLoad } from './upgrade-under-load.ts'

describeUpgradeUnderLoad('c701309')
