// Package campaign has the tests that play the seeds of the simulation. Those of package simulation set up
// single situations instead.
//
// A run needs the only processor of its process. So the test binary starts itself as workers, which read
// scenarios from their standard input and print the results. A panic then costs one seed, and names it.
// Without -seeds, TestCampaign plays the fixed seeds, and adds others until each hard path is reached and each
// kind of event has happened.
package campaign
