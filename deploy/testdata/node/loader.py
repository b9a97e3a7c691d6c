"""Loads batches of 80 MiB in two worker processes, which pass them through /dev/shm."""

import os
import pwd

import torch
from torch.utils.data import DataLoader

samples = torch.ones(1).expand(8, 10 << 20)
batches = DataLoader(samples, batch_size=2, num_workers=2)
size = sum(batch.nbytes for batch in batches if batch.is_shared())
os.makedirs(torch.hub.get_dir(), exist_ok=True)
print(pwd.getpwuid(os.getuid()).pw_name, "loaded", size >> 20, "MiB")
