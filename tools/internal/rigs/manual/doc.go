// Package manual tests that the console blocks of the manual show what their commands print.
//
// It has tests only. They follow the pages on one dev cluster of separate processes, in an order
// in which each block finds the situation that its page describes. The flag -update writes the
// real output into the pages. To add a block, write its commands into the page, add the page to
// the list independent or a step to TestPages, and run that with -update. With -pages, only the
// named pages run. Package tools/internal/rigs/pages has the format.
package manual
