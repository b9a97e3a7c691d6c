"""The executor of the action publish. It only appends each file's name to a list."""

from entropy_fabric import Executor, Task

executor = Executor("publisher", token_file="publisher.token")


@executor.command
def publish(task: Task, file: str) -> str:
    """publishes a video"""
    with open("published.txt", "a") as published:
        print(file, file=published)
    return f"https://videos.example/{file}"


executor.run()
