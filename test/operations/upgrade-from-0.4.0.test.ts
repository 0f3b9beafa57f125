/** Rolling upgrades from release 0.4.0, and downgrades to it. */
import { describeUpgradeWithFeatures } from './upgrade-features.ts'
import { describeUpgradeUnderLoad } from './upgrade-under-load.ts'

describeUpgradeWithFeatures('198ae79', 13)
describeUpgradeUnderLoad('198ae79')
