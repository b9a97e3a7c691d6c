"""The executor of the action publish. It only writes each file's name into the directory published."""

from pathlib import Path

from entropy_fabric import Executor, Task

executor = Executor("publisher", token_file="publisher.token")


@executor.command
def publish(task: Task, file: str) -> str:
    """publishes a video"""
    Path("published").mkdir(exist_ok=True)
    Path("published", task.action_id).write_text(file + "\n")  # an attempt after a crash has the same ID
    return f"https://videos.example/{file}"


executor.run()
