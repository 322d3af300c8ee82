"""What a service knows about the topics of a CDC source or a view that it reads: their order, progress and completeness."""
