# Sums three squares with batchtools and the Slurm template that comes with it.
library(batchtools)
options(batchtools.verbose = FALSE)
reg <- makeRegistry("registry")
reg$cluster.functions <- makeClusterFunctionsSlurm("slurm-simple", fs.latency = 5)
ids <- batchMap(function(n) as.integer(system2("./square.sh", n, stdout = TRUE)), 1:3)
for (round in 1:2) { # a job deletes its file when it starts, so only batchtools can run it again
  submitJobs(findNotDone(), resources = list(walltime = 3600, memory = 500, ncpus = 1))
  if (waitForJobs(sleep = 2)) break
}
writeLines(format(reduceResults(`+`)))
