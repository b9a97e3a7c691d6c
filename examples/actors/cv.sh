#!/bin/sh
#ENTROPY --actor --input train
# Cross-validation: waits for a list of folds, and trains each in a child job.
set -e
entropy recv --timeout 1h >folds # the next message
for fold in $(jq '.[]' folds); do entropy submit --input train -- ./train "$fold"; done >ids
entropy wait - <ids
