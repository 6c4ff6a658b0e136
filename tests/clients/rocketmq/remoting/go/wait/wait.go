// Package wait waits for conditions, with a deadline that only a failure reaches.
package wait

import (
	"fmt"
	"time"
)

const (
	deadline = 2 * time.Minute
	interval = 250 * time.Millisecond
)

// Until polls a condition. At the deadline it panics with what the condition last observed.
func Until(condition func() (holds bool, observed any)) {
	begun := time.Now()
	for {
		holds, observed := condition()
		if holds {
			return
		}
		if time.Since(begun) > deadline {
			panic(fmt.Sprint("timed out at ", observed))
		}
		time.Sleep(interval)
	}
}
