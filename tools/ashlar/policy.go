package main

import (
	"context"

	"github.com/spf13/cobra"

	"ashlar/s3gw/textfile"
	"ashlar/tools/identity"
)

func policyCommand() *cobra.Command {
	return group("policy", "Create, list, show, delete, attach and detach managed policies",
		onIdentity(&cobra.Command{Use: "create NAME FILE", Short: "Create a policy from a file in AWS's JSON format", Args: exactArgs(2, "a name and a file"),
			Example: "  ashlar policy create photos-only photos.json"},
			func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
				text, err := textfile.Read(args[1])
				if err != nil {
					return nil, err
				}
				return c.CreatePolicy(ctx, args[0], string(text))
			}),
		onIdentity(&cobra.Command{Use: "list", Short: "List the policies, including the built-in ones", Args: cobra.NoArgs},
			func(ctx context.Context, c *identity.Client, _ []string) (rendered, error) {
				return c.ListPolicies(ctx)
			}),
		onIdentity(&cobra.Command{Use: "show NAME", Short: "Print a policy document", Args: exactArgs(1, "a name or an ARN")},
			func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
				return c.ShowPolicy(ctx, args[0])
			}),
		onIdentity(&cobra.Command{Use: "delete NAME", Short: "Delete an unattached policy", Args: exactArgs(1, "a name or an ARN")},
			func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
				return c.DeletePolicy(ctx, args[0])
			}),
		attachCommand("attach", "Give a policy to a user, group or role", false), attachCommand("detach", "Detach a policy from a user, group or role", true))
}

func attachCommand(verb, short string, away bool) *cobra.Command {
	var to identity.Whom
	cmd := onIdentity(&cobra.Command{Use: verb + " NAME --user|--group|--iam-role WHOM", Short: short, Args: exactArgs(1, "a name or an ARN")},
		func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
			return c.Attach(ctx, args[0], to, away)
		})
	cmd.Flags().StringVar(&to.User, "user", "", "a user")
	cmd.Flags().StringVar(&to.Group, "group", "", "a group")
	cmd.Flags().StringVar(&to.Role, "iam-role", "", "a role")
	return cmd
}
