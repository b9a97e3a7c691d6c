package slurm

import "strings"

// TransitWait is part of the message with which a worker gives back a job whose predecessor's files have not arrived.
const TransitWait = "it waits for files in transit"

// IsTransitWait reports whether a message has [TransitWait]. Such a refusal is not the worker's fault.
func IsTransitWait(message string) bool { return strings.Contains(message, TransitWait) }
